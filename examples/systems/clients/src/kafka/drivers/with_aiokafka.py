"""The operations of README.md with aiokafka."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewPartitions, NewTopic, RecordsToDelete
from aiokafka.admin.config_resource import ConfigResource
from aiokafka.coordinator.protocol import ConsumerProtocolMemberAssignment
from aiokafka.errors import BrokerResponseError

import driver


class Driver:
    def __init__(self, brokers: str) -> None:
        self.brokers = brokers.split(",")

    @asynccontextmanager
    async def admin(self) -> AsyncIterator[AIOKafkaAdminClient]:
        admin = AIOKafkaAdminClient(bootstrap_servers=self.brokers)
        await admin.start()
        try:
            yield admin
        finally:
            await admin.close()

    async def produce(self, topic: str, codec: str, acks: str) -> None:
        async with AIOKafkaProducer(
            bootstrap_servers=self.brokers,
            compression_type=None if codec == "none" else codec,
            acks=int(acks),
            enable_idempotence=acks == "-1",
        ) as producer:
            messages = driver.input_messages()
            sends = [await producer.send(topic, value, key) for key, value in messages]
            await asyncio.gather(*sends)

    async def consume(self, topic: str, group: str) -> None:
        terminated = driver.termination()
        async with AIOKafkaConsumer(
            topic,
            bootstrap_servers=self.brokers,
            group_id=group,
            auto_offset_reset="earliest",
            session_timeout_ms=driver.SESSION_MS,
            heartbeat_interval_ms=driver.HEARTBEAT_MS,
            auto_commit_interval_ms=driver.COMMIT_MS,
        ) as consumer:
            while not terminated.is_set():
                for messages in (await consumer.getmany(timeout_ms=100)).values():
                    for it in messages:
                        driver.print_message(it.partition, it.offset, it.key, it.value)
            # After it has left the group, aiokafka lets this error escape if a fetch from a dead
            # broker is in its backoff.
            with suppress(asyncio.CancelledError):
                await consumer.stop()

    async def transact(self, transactional_id: str) -> None:
        steps = driver.input_steps()
        async with AIOKafkaProducer(
            bootstrap_servers=self.brokers, transactional_id=transactional_id
        ) as producer:
            while step := await asyncio.to_thread(next, steps, None):
                match step:
                    case ["begin"]:
                        await producer.begin_transaction()
                    case ["send", topic, first, end]:
                        messages = driver.numbered(int(first), int(end))
                        sends = [await producer.send(topic, value, key) for key, value in messages]
                        await asyncio.gather(*sends)
                    case ["offset", group, topic, offset]:
                        offsets = {TopicPartition(topic, 0): int(offset)}
                        await producer.send_offsets_to_transaction(offsets, group)
                    case ["commit"]:
                        await producer.commit_transaction()
                    case ["abort"]:
                        await producer.abort_transaction()
                    case _:
                        raise ValueError(f"unknown step {step}")

    async def read(self, topic: str, isolation: str) -> None:
        partition = TopicPartition(topic, 0)
        async with AIOKafkaConsumer(
            topic,
            bootstrap_servers=self.brokers,
            auto_offset_reset="earliest",
            isolation_level=isolation,
        ) as consumer:
            end = (await consumer.end_offsets([partition]))[partition]
            while await consumer.position(partition) < end:
                for it in (await consumer.getmany(timeout_ms=100)).get(partition, []):
                    driver.print_message(it.partition, it.offset, it.key, it.value)

    async def offset_at(self, topic: str, milliseconds: str) -> int:
        partition = TopicPartition(topic, 0)
        async with AIOKafkaConsumer(bootstrap_servers=self.brokers) as consumer:
            found = (await consumer.offsets_for_times({partition: int(milliseconds)}))[partition]
        return -1 if found is None else found.offset

    async def create(self, topic: str, partitions: str, replicas: str, *settings: str) -> int:
        config = driver.parse_settings(settings)
        new = NewTopic(topic, int(partitions), int(replicas), topic_configs=config)
        async with self.admin() as admin:
            response = await admin.create_topics([new])
        return response.to_object()["topic_errors"][0]["error_code"]

    async def grow(self, topic: str, partitions: str) -> int:
        async with self.admin() as admin:
            try:
                await admin.create_partitions({topic: NewPartitions(int(partitions))})
            except BrokerResponseError as error:
                return error.errno
        return 0

    async def delete(self, topic: str) -> int:
        async with self.admin() as admin:
            response = await admin.delete_topics([topic])
        return response.to_object()["topic_error_codes"][0]["error_code"]

    async def alter(self, topic: str, *settings: str) -> int:
        resource = ConfigResource("topic", topic, driver.parse_settings(settings))
        async with self.admin() as admin:
            [response] = await admin.alter_configs([resource])
        return response.to_object()["resources"][0]["error_code"]

    async def delete_records(self, topic: str, end: str) -> int:
        async with self.admin() as admin:
            try:
                await admin.delete_records({TopicPartition(topic, 0): RecordsToDelete(int(end))})
            except BrokerResponseError as error:
                return error.errno
        return 0

    async def topics(self) -> list[str]:
        async with self.admin() as admin:
            return await admin.list_topics()

    async def settings(self, topic: str) -> dict[str, str]:
        async with self.admin() as admin:
            [response] = await admin.describe_configs([ConfigResource("topic", topic)])
        entries = response.to_object()["resources"][0]["config_entries"]
        return {entry["config_names"]: entry["config_value"] for entry in entries}

    async def groups(self) -> list[str]:
        async with self.admin() as admin:
            return [name for name, *_ in await admin.list_consumer_groups()]

    async def describe(self, group: str) -> dict[str, object]:
        async with self.admin() as admin:
            [response] = await admin.describe_consumer_groups([group])
        [found] = response.to_object()["groups"]
        members = []
        for member in found["members"]:
            assignment = ConsumerProtocolMemberAssignment.decode(member["member_assignment"])
            members.append([it.partition for it in assignment.partitions()])
        return {"state": found["state"], "members": members}

    async def committed(self, group: str) -> int:
        async with self.admin() as admin:
            offsets = await admin.list_consumer_group_offsets(group)
        return sum(it.offset for it in offsets.values())


if __name__ == "__main__":
    driver.run(Driver)
