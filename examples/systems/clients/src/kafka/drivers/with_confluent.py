"""The operations of README.md with confluent-kafka."""

from concurrent.futures import Future
from functools import cached_property

from confluent_kafka import (
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
)

import driver


class Driver:
    def __init__(self, brokers: str) -> None:
        self.config = {"bootstrap.servers": brokers}

    @cached_property
    def admin(self) -> AdminClient:
        return AdminClient(self.config)

    def produce(self, topic: str, codec: str, acks: str) -> None:
        config = {"compression.type": codec, "acks": acks, "enable.idempotence": acks == "-1"}
        producer = Producer(self.config | config)
        for key, value in driver.input_messages():
            producer.produce(topic, value, key, on_delivery=raise_if_failed)
        producer.flush()

    def consume(self, topic: str, group: str, protocol: str = "classic") -> None:
        terminated = driver.termination()
        config = {
            "group.id": group,
            "auto.offset.reset": "earliest",
            "check.crcs": True,
            "group.protocol": protocol,
            "auto.commit.interval.ms": driver.COMMIT_MS,
        }
        # In the newer protocol, the broker sets these times.
        if protocol == "classic":
            config["session.timeout.ms"] = driver.SESSION_MS
            config["heartbeat.interval.ms"] = driver.HEARTBEAT_MS
        consumer = Consumer(self.config | config)
        consumer.subscribe([topic])
        while not terminated.is_set():
            for it in consumer.consume(500, 0.1):
                raise_if_failed(it.error(), it)
                driver.print_message(it.partition(), it.offset(), it.key(), it.value())
        consumer.close()

    def transact(self, transactional_id: str) -> None:
        producer = Producer(self.config | {"transactional.id": transactional_id})
        producer.init_transactions()
        for step in driver.input_steps():
            match step:
                case ["begin"]:
                    producer.begin_transaction()
                case ["send", topic, first, end]:
                    for key, value in driver.numbered(int(first), int(end)):
                        producer.produce(topic, value, key, on_delivery=raise_if_failed)
                    producer.flush()
                case ["offset", group, topic, offset]:
                    consumer = Consumer(self.config | {"group.id": group})
                    offsets = [TopicPartition(topic, 0, int(offset))]
                    metadata = consumer.consumer_group_metadata()
                    producer.send_offsets_to_transaction(offsets, metadata)
                    consumer.close()
                case ["commit"]:
                    producer.commit_transaction()
                case ["abort"]:
                    producer.abort_transaction()
                case _:
                    raise ValueError(f"unknown step {step}")

    def read(self, topic: str, isolation: str) -> None:
        config = {
            "group.id": "unused",
            "enable.auto.commit": False,
            "check.crcs": True,
            "isolation.level": isolation,
        }
        consumer = Consumer(self.config | config)
        partition = TopicPartition(topic, 0, 0)
        consumer.assign([partition])
        _, end = consumer.get_watermark_offsets(partition, driver.TIMEOUT_SECONDS)
        while consumer.position([partition])[0].offset < end:
            if (it := consumer.poll(0.1)) is not None:
                raise_if_failed(it.error(), it)
                driver.print_message(it.partition(), it.offset(), it.key(), it.value())
        consumer.close()

    def offset_at(self, topic: str, milliseconds: str) -> int:
        consumer = Consumer(self.config | {"group.id": "unused"})
        wanted = TopicPartition(topic, 0, int(milliseconds))
        [found] = consumer.offsets_for_times([wanted], driver.TIMEOUT_SECONDS)
        consumer.close()
        return found.offset

    def create(self, topic: str, partitions: str, replicas: str, *settings: str) -> int:
        config = driver.parse_settings(settings)
        new = NewTopic(topic, int(partitions), int(replicas), config=config)
        return error_code(self.admin.create_topics([new])[topic])

    def grow(self, topic: str, partitions: str) -> int:
        new = NewPartitions(topic, int(partitions))
        return error_code(self.admin.create_partitions([new])[topic])

    def delete(self, topic: str) -> int:
        return error_code(self.admin.delete_topics([topic])[topic])

    def alter(self, topic: str, *settings: str) -> int:
        entries = [
            ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
            for name, value in driver.parse_settings(settings).items()
        ]
        resource = ConfigResource("topic", topic, incremental_configs=entries)
        return error_code(self.admin.incremental_alter_configs([resource])[resource])

    def delete_records(self, topic: str, end: str) -> int:
        [outcome] = self.admin.delete_records([TopicPartition(topic, 0, int(end))]).values()
        return error_code(outcome)

    def topics(self) -> list[str]:
        return list(self.admin.list_topics(timeout=driver.TIMEOUT_SECONDS).topics)

    def settings(self, topic: str) -> dict[str, str]:
        resource = ConfigResource("topic", topic)
        entries = self.admin.describe_configs([resource])[resource].result()
        return {name: entry.value for name, entry in entries.items()}

    def groups(self) -> list[str]:
        return [group.group_id for group in self.admin.list_consumer_groups().result().valid]

    def describe(self, group: str) -> dict[str, object]:
        found = self.admin.describe_consumer_groups([group])[group].result()
        members = [
            [it.partition for it in member.assignment.topic_partitions] for member in found.members
        ]
        return {"state": found.state.name.title(), "members": members}

    def coordinator(self, group: str) -> int:
        return self.admin.describe_consumer_groups([group])[group].result().coordinator.id

    def rewind(self, group: str, topic: str, partitions: str) -> int:
        starts = [TopicPartition(topic, partition, 0) for partition in range(int(partitions))]
        request = ConsumerGroupTopicPartitions(group, starts)
        return error_code(self.admin.alter_consumer_group_offsets([request])[group])

    def committed(self, group: str) -> int:
        request = ConsumerGroupTopicPartitions(group)
        found = self.admin.list_consumer_group_offsets([request])[group].result()
        return sum(it.offset for it in found.topic_partitions)


def raise_if_failed(error: KafkaError | None, _message: Message) -> None:
    if error is not None:
        raise KafkaException(error)


def error_code(outcome: Future[None]) -> int:
    try:
        outcome.result()
    except KafkaException as error:
        return error.args[0].code()
    return 0


if __name__ == "__main__":
    driver.run(Driver)
