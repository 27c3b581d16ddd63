"""The steps of SQLAlchemy's ORM quick start, with authors and their books."""

from collections.abc import Iterator

from sqlalchemy import ForeignKey, String, create_engine, select
from sqlalchemy.exc import IntegrityError
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, relationship


class Model(DeclarativeBase):
    pass


class Author(Model):
    __tablename__ = "author"
    id: Mapped[int] = mapped_column(primary_key=True)
    handle: Mapped[str] = mapped_column(String(20), unique=True)
    town: Mapped[str | None] = mapped_column(index=True)
    books: Mapped[list["Book"]] = relationship(
        back_populates="author", cascade="all, delete-orphan"
    )


class Book(Model):
    __tablename__ = "book"
    id: Mapped[int] = mapped_column(primary_key=True)
    title: Mapped[str]
    author_id: Mapped[int] = mapped_column(ForeignKey("author.id"))
    author: Mapped[Author] = relationship(back_populates="books")


def run(port: str, database: str) -> Iterator[object]:
    engine = create_engine(f"postgresql+psycopg://postgres@127.0.0.1:{port}/{database}")
    # The second call must find the tables in the catalog.
    Model.metadata.create_all(engine)
    Model.metadata.create_all(engine)

    with Session(engine) as session:
        ada = Author(handle="ada", town="London", books=[Book(title="Notes")])
        bob = Author(handle="bob", books=[Book(title="Tides"), Book(title="Winds")])
        session.add_all([ada, bob, Author(handle="cy", town="Oslo")])
        session.commit()
        yield from change(session)
        yield from violate(session)

    Model.metadata.drop_all(engine)
    engine.dispose()


def change(session: Session) -> Iterator[object]:
    chosen = select(Author).where(Author.handle.in_(["ada", "bob"])).order_by(Author.id)
    yield [(author.id, author.handle, author.town) for author in session.scalars(chosen)]

    joined = select(Book).join(Book.author).where(Author.handle == "bob", Book.title == "Tides")
    tides = session.scalars(joined).one()
    yield tides.id, tides.author_id

    cy = session.scalars(select(Author).where(Author.handle == "cy")).one()
    cy.books.append(Book(title="Fjords"))
    tides.title = "Low Tides"
    session.commit()
    yield titles(session)

    bob = session.get_one(Author, 2)
    bob.books.remove(tides)
    session.flush()
    session.delete(cy)
    session.commit()
    yield titles(session)


def violate(session: Session) -> Iterator[object]:
    for row in [Author(handle="ada"), Book(title="Stray", author_id=99)]:
        session.add(row)
        try:
            session.commit()
        except IntegrityError as error:
            yield type(error.orig).__name__
            session.rollback()
    yield titles(session)


def titles(session: Session) -> list[object]:
    query = select(Author.handle, Book.id, Book.title).join(Author.books).order_by(Book.id)
    return [tuple(row) for row in session.execute(query)]
