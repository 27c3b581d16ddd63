"""Generated loads with confluent-kafka. All except `steady` use partition 0 of a topic."""

import hashlib
import itertools
import random
import sys

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

import driver
from with_confluent import raise_if_failed

PROGRESS_MESSAGES = 10_000


class Workloads:
    def __init__(self, brokers: str) -> None:
        self.config = {"bootstrap.servers": brokers}
        self.acknowledged = 0

    def sequence(self, topic: str) -> dict[str, object]:
        """Sends as many distinct messages as each input line says, and returns their checksum."""
        # With small batches, a request is always in flight, which a failover then repeats.
        producer = self.idempotent_producer({"batch.num.messages": 100})
        numbers = itertools.count()
        checksum = hashlib.sha256()
        for line in sys.stdin:
            for number in itertools.islice(numbers, int(line)):
                value = b"%0100d" % number
                checksum.update(value)
                send(producer, topic, value, on_delivery=self.count_in_order)
            producer.flush()
        return {"count": self.acknowledged, "sha256": checksum.hexdigest()}

    def steady(self, topic: str) -> int:
        """Sends about 1,000 numbered messages a second until SIGTERM, and returns their count."""
        terminated = driver.termination()
        producer = self.idempotent_producer({})
        count = 0
        while not terminated.wait(0.02):
            for key, value in driver.numbered(count, count + 20):
                producer.produce(topic, value, key, on_delivery=raise_if_failed)
                count += 1
            producer.poll(0)
        producer.flush()
        return count

    def checksum(self, topic: str) -> dict[str, object]:
        """Reads from offset 0 to the end, and returns the checksum of the values."""
        config = {
            "group.id": "unused",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "check.crcs": True,
            "fetch.queue.backoff.ms": 10,
        }
        consumer = Consumer(self.config | config)
        consumer.assign([TopicPartition(topic, 0, 0)])
        checksum = hashlib.sha256()
        count = 0
        while True:
            for message in consumer.consume(10_000, 0.1):
                error = message.error()
                if error is not None and error.code() == KafkaError._PARTITION_EOF:
                    consumer.close()
                    return {"count": count, "sha256": checksum.hexdigest()}
                raise_if_failed(error, message)
                checksum.update(message.value())
                count += 1

    def fill(self, topic: str, count: str, value_bytes: str) -> None:
        """Sends values that cannot be compressed, in batches of 1 MB."""
        producer = self.idempotent_producer({"queue.buffering.max.kbytes": 64_000})
        value = random.Random(1).randbytes(int(value_bytes))
        for _ in range(int(count)):
            send(producer, topic, value, on_delivery=raise_if_failed)
        producer.flush()

    def stamp(self, topic: str, codec: str, *batches: str) -> None:
        """Sends one batch for each list of times, which are separated by commas."""
        producer = self.idempotent_producer({"linger.ms": 1000, "compression.type": codec})
        # librdkafka compresses a batch only if that shrinks it.
        value = bytes(200)
        for batch in batches:
            for time in batch.split(","):
                send(producer, topic, value, timestamp=int(time), on_delivery=raise_if_failed)
            producer.flush()

    def idempotent_producer(self, config: dict[str, object]) -> Producer:
        return Producer(self.config | config | {"enable.idempotence": True})

    def count_in_order(self, error: KafkaError | None, message: Message) -> None:
        raise_if_failed(error, message)
        # A batch that is acknowledged only through its successor has no offset.
        if message.offset() not in (None, self.acknowledged):
            raise ValueError(f"message {self.acknowledged} has the offset {message.offset()}")
        self.acknowledged += 1
        if self.acknowledged % PROGRESS_MESSAGES == 0:
            print(self.acknowledged, flush=True)


def send(producer: Producer, topic: str, value: bytes, **options: object) -> None:
    """Queues a message, after waiting for room."""
    while True:
        try:
            producer.produce(topic, value, partition=0, **options)
        except BufferError:
            producer.poll(0.05)
        else:
            producer.poll(0)
            return


if __name__ == "__main__":
    driver.run(Workloads)
