"""A quixstreams worker that counts clicks exactly once: `windowed_count.py BROKERS STATE_DIR`.

Each click publishes the new count of its page and its window, and prints it.
"""

import sys
from datetime import timedelta

from quixstreams import Application
from quixstreams.dataframe.windows import Count


def click_time(click: dict[str, int], *_: object) -> int:
    return click["time"]


def main(brokers: str, state_directory: str) -> None:
    app = Application(
        broker_address=brokers,
        consumer_group="counter",
        auto_offset_reset="earliest",
        processing_guarantee="exactly-once",
        state_dir=state_directory,
        commit_interval=1.0,
        consumer_extra_config={"session.timeout.ms": 10_000, "heartbeat.interval.ms": 1000},
        # A recovery ends at the last stable offset, so the transaction of a dead worker must
        # expire before its partitions move.
        producer_extra_config={"transaction.timeout.ms": 8000},
    )
    clicks = app.dataframe(app.topic("clicks", timestamp_extractor=click_time))
    counts = clicks.tumbling_window(timedelta(seconds=10)).agg(count=Count()).current()
    counts.to_topic(app.topic("counts"))
    counts.update(lambda count: print(count, flush=True))
    app.run()


if __name__ == "__main__":
    main(*sys.argv[1:])
