"""The operations of README.md with kafka-python."""

from collections.abc import Callable
from functools import cached_property

from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, TopicPartition
from kafka.admin import ConfigResource
from kafka.errors import BrokerResponseError, KafkaConnectionError

import driver


class Driver:
    def __init__(self, brokers: str) -> None:
        self.brokers = brokers.split(",")

    @cached_property
    def admin(self) -> KafkaAdminClient:
        return KafkaAdminClient(bootstrap_servers=self.brokers)

    def produce(self, topic: str, codec: str, acks: str) -> None:
        producer = KafkaProducer(
            bootstrap_servers=self.brokers,
            compression_type=None if codec == "none" else codec,
            acks=int(acks),
            enable_idempotence=acks == "-1",
        )
        sends = [producer.send(topic, value, key) for key, value in driver.input_messages()]
        producer.flush()
        for send in sends:
            send.get()
        producer.close()

    def consume(self, topic: str, group: str) -> None:
        terminated = driver.termination()
        consumer = KafkaConsumer(
            topic,
            bootstrap_servers=self.brokers,
            group_id=group,
            auto_offset_reset="earliest",
            session_timeout_ms=driver.SESSION_MS,
            heartbeat_interval_ms=driver.HEARTBEAT_MS,
            auto_commit_interval_ms=driver.COMMIT_MS,
        )
        while not terminated.is_set():
            try:
                batches = consumer.poll(timeout_ms=1000)
            except KafkaConnectionError:
                # The client has asked a killed broker for metadata, and does not retry that itself.
                continue
            for messages in batches.values():
                for it in messages:
                    driver.print_message(it.partition, it.offset, it.key, it.value)
        consumer.close()

    def offset_at(self, topic: str, milliseconds: str) -> int:
        consumer = KafkaConsumer(bootstrap_servers=self.brokers)
        partition = TopicPartition(topic, 0)
        found = consumer.offsets_for_times({partition: int(milliseconds)})[partition]
        consumer.close()
        return -1 if found is None else found.offset

    def create(self, topic: str, partitions: str, replicas: str, *settings: str) -> int:
        options = {
            "num_partitions": int(partitions),
            "replication_factor": int(replicas),
            "configs": driver.parse_settings(settings),
        }
        return error_code(lambda: self.admin.create_topics({topic: options}))

    def grow(self, topic: str, partitions: str) -> int:
        return error_code(lambda: self.admin.create_partitions({topic: int(partitions)}))

    def delete(self, topic: str) -> int:
        return error_code(lambda: self.admin.delete_topics([topic]))

    def alter(self, topic: str, *settings: str) -> int:
        resource = ConfigResource("topic", topic, driver.parse_settings(settings))
        outcome = self.admin.alter_configs([resource])["topic"][topic]
        # kafka-python returns a text instead of the code.
        if outcome != "OK":
            raise ValueError(outcome)
        return 0

    def delete_records(self, topic: str, end: str) -> int:
        return error_code(lambda: self.admin.delete_records({TopicPartition(topic, 0): int(end)}))

    def topics(self) -> list[str]:
        return self.admin.list_topics()

    def settings(self, topic: str) -> dict[str, str]:
        entries = self.admin.describe_configs([ConfigResource("topic", topic)])["topic"][topic]
        return {name: entry["value"] for name, entry in entries.items()}

    def groups(self) -> list[str]:
        return [group["group_id"] for group in self.admin.list_groups()]

    def describe(self, group: str) -> dict[str, object]:
        found = self.admin.describe_groups([group])[group]
        members = []
        for member in found["members"]:
            topics = member["member_assignment"]["assigned_partitions"]
            members.append([partition for topic in topics for partition in topic["partitions"]])
        return {"state": found["group_state"], "members": members}

    def committed(self, group: str) -> int:
        return sum(it.offset for it in self.admin.list_group_offsets(group)[group].values())


def error_code(request: Callable[[], object]) -> int:
    try:
        request()
    except BrokerResponseError as error:
        return error.errno
    return 0


if __name__ == "__main__":
    driver.run(Driver)
