"""The recipes of kazoo that share state: barriers, counters, queues, parties and watches."""

from contextlib import suppress
from itertools import count

from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss
from kazoo.recipe.cache import TreeCache, TreeEvent
from kazoo.recipe.watchers import PatientChildrenWatch

from driver import TIMEOUT_SECONDS, eventually, expect
from stage import Cases, Stage, spawn

CASES = Cases()


@CASES.add
def a_barrier_holds_all_waiters_until_it_is_removed(stage: Stage) -> None:
    owner, *others = [stage.client().Barrier(stage.path) for _ in range(3)]
    owner.create()
    # kazoo forgets the watch of a barrier with its connection, so waiting begins afterwards.
    stage.fault()
    waits = [spawn(barrier.wait) for barrier in others]
    expect(owner.wait(0.5), False)
    expect([wait.done() for wait in waits], [False, False])
    expect(owner.remove(), True)
    expect([wait.result(TIMEOUT_SECONDS) for wait in waits], [True, True])


@CASES.add
def a_double_barrier_opens_for_three_and_is_left_without_the_dead_one(stage: Stage) -> None:
    stage.hold("double barrier")
    first, second = [stage.client().DoubleBarrier(stage.path, 3, name) for name in "ab"]
    observer = stage.client()
    has_entered = spawn(first.enter)
    eventually(lambda: observer.exists(stage.path) and len(observer.get_children(stage.path)), 2)
    expect(has_entered.done(), False)
    second.enter()
    has_entered.result(TIMEOUT_SECONDS)
    expect([first.participating, second.participating], [True, True])

    stage.fault()
    for has_left in [spawn(first.leave), spawn(second.leave)]:
        has_left.result(TIMEOUT_SECONDS)
    eventually(lambda: observer.get_children(stage.path), [])


@CASES.add
def a_contended_counter_gives_no_value_twice(stage: Stage) -> None:
    values: list[int] = []
    lost_connections: list[str] = []

    def work(client: KazooClient) -> None:
        client.add_listener(lost_connections.append)
        counter = client.Counter(stage.path)
        counter += 1
        values.append(counter.post_value)

    stage.contend(work)
    expect(len(set(values)), len(values))
    expect(stage.clients[0].Counter(stage.path).value, max(values))
    # kazoo repeats an increment whose response is lost.
    assert max(values) - len(values) <= lost_connections.count("SUSPENDED"), values


@CASES.add
def a_queue_keeps_priorities_and_order(stage: Stage) -> None:
    producer, consumer = [stage.client().Queue(stage.path) for _ in range(2)]
    producer.put(b"second")
    producer.put(b"third")
    stage.fault()
    producer.put(b"fourth")
    producer.put(b"first", priority=1)
    eventually(lambda: len(consumer), 4)
    expect([consumer.get() for _ in range(5)], [b"first", b"second", b"third", b"fourth", None])


@CASES.add
def a_contended_queue_gives_no_entry_twice(stage: Stage) -> None:
    numbers = count()
    acknowledged: list[bytes] = []
    taken: list[bytes | None] = []
    lost_connections: list[str] = []

    def work(client: KazooClient) -> None:
        client.add_listener(lost_connections.append)
        queue = client.Queue(stage.path)
        entry = str(next(numbers)).encode()
        with suppress(ConnectionLoss):
            queue.put(entry)
            acknowledged.append(entry)
            taken.append(queue.get())

    stage.contend(work)
    entries = [*filter(None, taken), *iter(stage.clients[0].Queue(stage.path).get, None)]
    expect(len(set(entries)), len(entries))
    # An entry is gone if the response to its deletion is lost.
    missing = set(acknowledged) - set(entries)
    assert len(missing) <= lost_connections.count("SUSPENDED"), missing


@CASES.add
def a_locking_queue_offers_the_entry_of_a_dead_consumer_again(stage: Stage) -> None:
    first, second = [stage.client().LockingQueue(stage.path) for _ in range(2)]
    first.put_all([b"1", b"2", b"3"])
    stage.hold("entry")
    expect([first.get(TIMEOUT_SECONDS), second.get(TIMEOUT_SECONDS)], [b"2", b"3"])

    stage.fault()
    expect([first.holds_lock(), first.consume()], [True, True])
    expect(first.get(TIMEOUT_SECONDS), b"1")
    expect([first.consume(), second.release()], [True, True])
    expect([first.get(TIMEOUT_SECONDS), first.consume(), len(first)], [b"3", True, 0])


@CASES.add
def parties_and_shallow_parties_lose_a_dead_member(stage: Stage) -> None:
    client = stage.client()
    parties = [
        client.Party(f"{stage.path}/deep", "a"),
        client.ShallowParty(f"{stage.path}/shallow", "a"),
    ]
    for party in parties:
        party.join()
    stage.hold("parties")
    expect([sorted(party) for party in parties], [["a", "holder"]] * 2)

    stage.fault()
    eventually(lambda: [list(party) for party in parties], [["a"]] * 2)
    expect([party.leave() for party in parties], [True, True])
    expect([len(party) for party in parties], [0, 0])


@CASES.add
def a_data_watch_follows_the_node_of_a_dead_owner(stage: Stage) -> None:
    writer = stage.client()
    writer.create(stage.path)
    node = f"{stage.path}/holder"
    seen: list[bytes | None] = []
    stage.client().DataWatch(node, lambda data, stat: seen.append(data))
    stage.hold("node")
    eventually(lambda: seen, [None, b"alive"])
    writer.set(node, b"changed")
    eventually(lambda: seen, [None, b"alive", b"changed"])

    stage.fault()
    eventually(lambda: seen, [None, b"alive", b"changed", None])


@CASES.add
def a_data_watch_never_goes_back_and_reaches_the_last_write(stage: Stage) -> None:
    client = stage.client()
    client.create(stage.path)
    versions: list[int] = []
    client.DataWatch(stage.path, lambda data, stat: versions.append(stat.version))
    stage.contend(lambda writer: writer.retry(writer.set, stage.path, b""))
    eventually(lambda: versions[-1], client.exists(stage.path).version)
    expect(versions, sorted(set(versions)))


@CASES.add
def a_children_watch_sees_a_dead_member_leave(stage: Stage) -> None:
    client = stage.client()
    client.create(f"{stage.path}/a", makepath=True)
    seen: list[list[str]] = []
    client.ChildrenWatch(stage.path, lambda children: seen.append(sorted(children)))
    stage.hold("node")
    eventually(lambda: seen, [["a"], ["a", "holder"]])

    stage.fault()
    eventually(lambda: seen[-1], ["a"])
    stage.client().create(f"{stage.path}/b")
    eventually(lambda: seen[-1], ["a", "b"])


@CASES.add
def a_patient_children_watch_settles_and_reports_the_next_change(stage: Stage) -> None:
    client = stage.client()
    client.create(stage.path)
    stage.hold("node")
    watch = PatientChildrenWatch(client, stage.path, time_boundary=0.3)
    children, change = watch.start().get(timeout=TIMEOUT_SECONDS)
    expect([children, change.ready()], [["holder"], False])

    stage.fault()
    change.get(timeout=TIMEOUT_SECONDS)
    eventually(lambda: watch.start().get(timeout=TIMEOUT_SECONDS)[0], [])


@CASES.add
def a_tree_cache_follows_writers_and_a_dead_owner(stage: Stage) -> None:
    def cached() -> dict[str, bytes | None]:
        nodes = {name: cache.get_data(f"{tree}/{name}") for name in cache.get_children(tree, [])}
        return {name: node and node.data for name, node in nodes.items()}

    def work(writer: KazooClient) -> None:
        number = next(numbers)
        node = f"{tree}/{number % 7}"
        writer.retry(writer.ensure_path, node)
        writer.retry(writer.set, node, str(number).encode())

    numbers = count()
    tree = f"{stage.path}/tree"
    client = stage.client()
    client.ensure_path(tree)
    events: list[TreeEvent] = []
    cache = TreeCache(client, stage.path)
    cache.listen(events.append)
    cache.start()
    stage.hold("node")
    eventually(lambda: cache.get_children(stage.path), {"tree", "holder"})

    stage.contend(work)
    eventually(cached, {name: client.get(f"{tree}/{name}")[0] for name in "0123456"})
    eventually(lambda: cache.get_children(stage.path), {"tree"})
    eventually(lambda: [it.event_type for it in events].count(TreeEvent.NODE_REMOVED), 1)
    cache.close()
