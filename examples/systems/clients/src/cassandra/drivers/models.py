"""Models of cqlengine, the Python driver's object mapper, which writes all statements itself."""

import os
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import date, datetime, time
from decimal import Decimal
from unittest import TestCase

from cassandra import ConsistencyLevel
from cassandra.cqlengine import columns, connection, management
from cassandra.cqlengine.functions import MaxTimeUUID, MinTimeUUID, Token
from cassandra.cqlengine.models import Model
from cassandra.cqlengine.query import BatchQuery, BatchType, LWTException
from cassandra.util import uuid_from_time

from driver import HOST, PORT, case, expect, run, run_cases

raises = TestCase().assertRaises


class Product(Model):
    id = columns.UUID(primary_key=True, default=uuid.uuid4)
    name = columns.Text()
    code = columns.Ascii()
    price = columns.Decimal()
    weight = columns.Float()
    shelf = columns.TinyInt()
    stock = columns.SmallInt()
    serial = columns.VarInt()
    added = columns.Date()
    opens = columns.Time()
    origin = columns.Inet()
    tags = columns.Set(columns.Text)
    sizes = columns.List(columns.Integer)
    labels = columns.Map(columns.Text, columns.Text)
    parts = columns.Map(columns.Text, columns.List(columns.Integer))


class Visits(Model):
    page = columns.Text(primary_key=True)
    views = columns.Counter()


class Comment(Model):
    __options__ = {"default_time_to_live": 5000}
    topic = columns.Integer(partition_key=True)
    id = columns.TimeUUID(primary_key=True, clustering_order="DESC", default=uuid.uuid1)
    body = columns.Text()


@case
def a_model_with_scalars_and_collections_round_trips() -> None:
    values = {
        "name": "tea",
        "code": "T-1",
        "price": Decimal("-12.50"),
        "weight": 0.25,
        "shelf": -128,
        "stock": 32767,
        "serial": 10**30,
        "added": date(2024, 2, 29),
        "opens": time(8, 30, 1, 500),
        "origin": "::1",
        "tags": {"green", "loose"},
        "sizes": [3, 1, 3],
        "labels": {"de": "Tee"},
        "parts": {"box": [2, 1]},
    }
    product = Product.create(**values)
    expect(dict(Product.get(id=product.id)), {"id": product.id, **values})
    product.delete()
    with raises(Product.DoesNotExist):
        Product.get(id=product.id)


@case
def two_copies_of_a_model_save_their_changes_to_collections() -> None:
    key = Product.create(tags={"a", "b"}, sizes=[3], labels={"x": "1", "y": "2"}).id
    first = Product.get(id=key)
    second = Product.get(id=key)
    first.update(tags={"b", "c"}, sizes=[1, 2, 3, 4], labels={"y": "2"})
    second.update(tags={"a", "b", "d"}, sizes=[3, 5], labels={"x": "1", "y": "3", "z": "4"})

    merged = Product.get(id=key)
    expect(merged.tags, {"b", "c", "d"})
    expect(merged.sizes, [1, 2, 3, 4, 5])
    expect(merged.labels, {"y": "3", "z": "4"})


@case
def a_query_changes_collections_without_reading_them() -> None:
    query = Product.objects(id=uuid.uuid4())
    query.update(tags__add={"a", "b"}, sizes__append=[2], labels__update={"x": "1", "y": "2"})
    query.update(tags__remove={"a"}, sizes__prepend=[1], labels__remove={"x"})
    product = query.all().get()
    expect((product.tags, product.sizes, product.labels), ({"b"}, [1, 2], {"y": "2"}))

    query.update(tags=set(), sizes=[9], labels=None)
    product = query.all().get()
    expect((product.tags, product.sizes, product.labels), (set(), [9], {}))


@case
def counters_add_up_from_instances_queries_and_batches() -> None:
    visits = Visits.create(page="home")
    visits.views += 5
    visits.save()
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda _: Visits.objects(page="home").update(views=1), range(200)))
    with BatchQuery(batch_type=BatchType.Counter) as batch:
        for page in ("home", "help"):
            Visits.objects(page=page).batch(batch).update(views=-2)
    expect({it.page: it.views for it in Visits.all()}, {"home": 203, "help": -2})


@case
def a_failed_condition_raises_with_the_existing_values() -> None:
    product = Product.if_not_exists().create(name="first", stock=1)
    with raises(LWTException) as refused:
        Product.if_not_exists().create(id=product.id, name="second")
    expect(refused.exception.existing["name"], "first")

    in_stock = Product.objects(id=product.id).iff(stock__gt=0)
    in_stock.update(stock=0)
    with raises(LWTException) as refused:
        in_stock.update(stock=-1)
    expect(refused.exception.existing, {"[applied]": False, "stock": 0})

    product.if_exists().delete()
    with raises(LWTException):
        Product.objects(id=product.id).if_exists().update(name="third")


@case
def a_default_batch_writes_many_partitions_and_tokens_page_through_them() -> None:
    with BatchQuery() as batch:
        for topic in range(25):
            Comment.batch(batch).create(topic=topic, body="hello")
    expect(Comment.objects.count(), 25)

    topics: list[int] = []
    page = list(Comment.objects.limit(10))
    while page and len(topics) <= 25:
        topics += [comment.topic for comment in page]
        page = list(Comment.objects(pk__token__gt=Token(topics[-1])).limit(10))
    expect(sorted(topics), list(range(25)))


@case
def times_select_a_slice_of_timeuuids() -> None:
    days = [datetime(2024, 1, day) for day in range(1, 6)]
    for day in days:
        Comment.create(topic=-1, id=uuid_from_time(day), body=str(day.day))
    found = Comment.objects(topic=-1, id__gt=MinTimeUUID(days[1]), id__lt=MaxTimeUUID(days[3]))
    expect([comment.body for comment in found], ["4", "3", "2"])


@case
def sync_table_adds_the_new_columns_of_a_model() -> None:
    class TaggedComment(Comment):
        __table_name__ = "comment"
        author = columns.Text()
        tags = columns.Set(columns.Text)

    Comment.create(topic=-2, body="old")
    management.sync_table(TaggedComment)
    TaggedComment.get(topic=-2).update(tags={"new"})
    comment = TaggedComment.get(topic=-2)
    expect((comment.author, comment.body, comment.tags), (None, "old", {"new"}))


def cases() -> None:
    os.environ["CQLENG_ALLOW_SCHEMA_MANAGEMENT"] = "1"
    connection.setup([HOST], "models", consistency=ConsistencyLevel.QUORUM, port=int(PORT))
    management.create_keyspace_simple("models", replication_factor=3)
    # An application synchronizes its tables at every start.
    for model in [Product, Visits, Comment] * 2:
        management.sync_table(model)
    run_cases()


run(cases)
