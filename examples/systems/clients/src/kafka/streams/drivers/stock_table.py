"""A Faust application that adds deliveries to a table, and publishes each new total."""

import os

import faust

app = faust.App(
    "shop",
    broker=[f"kafka://{address}" for address in os.environ["BROKERS"].split(",")],
    store="memory://",
    topic_partitions=1,
    topic_replication_factor=3,
    # The default of a minute would delay the successor of a killed worker.
    broker_session_timeout=10,
)
deliveries = app.topic("deliveries", key_type=str, value_type=int)
totals = app.topic("totals", key_type=str, value_type=int)
stock = app.Table("stock", default=int)


@app.agent(deliveries)
async def add(stream: faust.StreamT[int]) -> None:
    async for item, amount in stream.items():
        total = stock[item] + amount
        if total == 0:
            del stock[item]
        else:
            stock[item] = total
        await totals.send(key=item, value=total)


if __name__ == "__main__":
    app.main()
