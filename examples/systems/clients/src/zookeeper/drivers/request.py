"""A request that is sent to both ensembles."""

from dataclasses import dataclass

from jute import Field, Op

CREATES = {Op.CREATE, Op.CREATE2, Op.CREATE_CONTAINER, Op.CREATE_TTL}
WRITES = CREATES | {Op.DELETE, Op.SET_DATA, Op.SET_ACL, Op.MULTI, Op.CLOSE}

EVENT_XID = -1
FIXED_XIDS = {Op.PING: -2, Op.AUTH: -4, Op.SET_WATCHES: -8, Op.SET_WATCHES2: -8}


@dataclass(frozen=True)
class Tolerance:
    """An error that may take the place of ZooKeeper's answer."""

    error: int
    reason: str


@dataclass(frozen=True)
class Request:
    op: Op
    fields: list[Field]
    # The number of a successful write, whose zxid precedes the fields.
    after_write: int | None = None
    # Whether a server may close the connection afterwards.
    ends_connection: bool = False
    tolerance: Tolerance | None = None

    def __str__(self) -> str:
        zxid = "" if self.after_write is None else f" after write {self.after_write}"
        return f"{self.op.name}{zxid} {self.fields}"
