// The operations of README.md with kafkajs.

"use strict";

const { once } = require("node:events");
const { createInterface } = require("node:readline");
const { text } = require("node:stream/consumers");
const {
  AssignerProtocol,
  CompressionTypes,
  ConfigResourceTypes,
  Kafka,
  logLevel,
} = require("kafkajs");

const SESSION_MS = 6000;
const HEARTBEAT_MS = 500;
const MESSAGES_PER_SEND = 500;
const TOPIC_ALREADY_EXISTS = 36;

class Driver {
  /** @param {string} brokers */
  constructor(brokers) {
    this.kafka = new Kafka({
      brokers: brokers.split(","),
      logLevel: logLevel.WARN,
      // The standard output is reserved for results.
      logCreator: () => (entry) => console.error(JSON.stringify(entry.log)),
    });
    this.admin = this.kafka.admin();
  }

  /**
   * @param {string} topic
   * @param {"none" | "gzip"} codec
   * @param {string} acks
   * @returns {Promise<void>}
   */
  async produce(topic, codec, acks) {
    const compression = { none: CompressionTypes.None, gzip: CompressionTypes.GZIP }[codec];
    const producer = this.kafka.producer({ idempotent: acks === "-1" });
    await producer.connect();
    const lines = (await text(process.stdin)).trimEnd().split("\n");
    while (lines.length > 0) {
      const messages = lines.splice(0, MESSAGES_PER_SEND).map((line) => {
        const [key, value] = line.split(":");
        return { key, value };
      });
      await producer.send({ topic, messages, compression, acks: Number(acks) });
    }
    await producer.disconnect();
  }

  /**
   * @param {string} topic
   * @param {string} groupId
   * @returns {Promise<void>}
   */
  async consume(topic, groupId) {
    const terminated = once(process, "SIGTERM");
    const consumer = this.kafka.consumer({
      groupId,
      sessionTimeout: SESSION_MS,
      heartbeatInterval: HEARTBEAT_MS,
      // kafkajs sends heartbeats only between fetches.
      maxWaitTimeInMs: HEARTBEAT_MS,
    });
    await consumer.connect();
    await consumer.subscribe({ topic, fromBeginning: true });
    await consumer.run({ eachMessage: printMessage });
    await terminated;
    await consumer.disconnect();
  }

  /**
   * @param {string} transactionalId
   * @returns {Promise<void>}
   */
  async transact(transactionalId) {
    const config = { transactionalId, idempotent: true, maxInFlightRequests: 1 };
    const producer = this.kafka.producer(config);
    await producer.connect();
    let transaction;
    const steps = {
      begin: async () => {
        transaction = await producer.transaction();
      },
      send: async (topic, first, end) => {
        const unsent = numbered(Number(first), Number(end));
        while (unsent.length > 0) {
          await transaction.send({ topic, messages: unsent.splice(0, MESSAGES_PER_SEND) });
        }
      },
      offset: (consumerGroupId, topic, offset) => {
        const topics = [{ topic, partitions: [{ partition: 0, offset }] }];
        return transaction.sendOffsets({ consumerGroupId, topics });
      },
      commit: () => transaction.commit(),
      abort: () => transaction.abort(),
    };
    for await (const line of createInterface({ input: process.stdin })) {
      const [name, ...words] = line.split(" ");
      await steps[name](...words);
      console.log(line);
    }
    await producer.disconnect();
  }

  /**
   * @param {string} topic
   * @param {"read_committed" | "read_uncommitted"} isolation
   * @returns {Promise<void>}
   */
  async read(topic, isolation) {
    const [{ high }] = await this.admin.fetchTopicOffsets(topic);
    const consumer = this.kafka.consumer({
      groupId: `reader-${process.pid}`,
      readUncommitted: isolation === "read_uncommitted",
      maxWaitTimeInMs: HEARTBEAT_MS,
    });
    const ended = new Promise((resolve) => {
      consumer.on(consumer.events.END_BATCH_PROCESS, ({ payload }) => {
        if (Number(payload.lastOffset) + 1 >= Number(high)) {
          resolve();
        }
      });
    });
    await consumer.connect();
    await consumer.subscribe({ topic, fromBeginning: true });
    await consumer.run({ eachMessage: printMessage });
    await ended;
    await consumer.disconnect();
  }

  /**
   * @param {string} topic
   * @param {string} milliseconds
   * @returns {Promise<number>}
   */
  async offset_at(topic, milliseconds) {
    const [found] = await this.admin.fetchTopicOffsetsByTimestamp(topic, Number(milliseconds));
    // kafkajs replaces the answer -1 by the high-water mark.
    const [{ high }] = await this.admin.fetchTopicOffsets(topic);
    return found.offset === high ? -1 : Number(found.offset);
  }

  /**
   * @param {string} topic
   * @param {string} partitions
   * @param {string} replicas
   * @param {...string} settings
   * @returns {Promise<number>}
   */
  create(topic, partitions, replicas, ...settings) {
    const configEntries = settings.map(parseSetting);
    const numPartitions = Number(partitions);
    const replicationFactor = Number(replicas);
    return this.admin
      .createTopics({ topics: [{ topic, numPartitions, replicationFactor, configEntries }] })
      .then((isNew) => (isNew ? 0 : TOPIC_ALREADY_EXISTS), errorCode);
  }

  /**
   * @param {string} topic
   * @param {string} partitions
   * @returns {Promise<number>}
   */
  grow(topic, partitions) {
    const topicPartitions = [{ topic, count: Number(partitions) }];
    return this.admin.createPartitions({ topicPartitions }).then(() => 0, errorCode);
  }

  /**
   * @param {string} topic
   * @returns {Promise<number>}
   */
  delete(topic) {
    return this.admin.deleteTopics({ topics: [topic] }).then(() => 0, errorCode);
  }

  /**
   * @param {string} topic
   * @param {...string} settings
   * @returns {Promise<number>}
   */
  alter(topic, ...settings) {
    const configEntries = settings.map(parseSetting);
    const resources = [{ type: ConfigResourceTypes.TOPIC, name: topic, configEntries }];
    return this.admin.alterConfigs({ resources }).then(() => 0, errorCode);
  }

  /**
   * @param {string} topic
   * @param {string} end
   * @returns {Promise<number>}
   */
  async delete_records(topic, end) {
    // kafkajs looks for the leader before it has loaded any metadata.
    await this.admin.fetchTopicOffsets(topic);
    const partitions = [{ partition: 0, offset: end }];
    return this.admin.deleteTopicRecords({ topic, partitions }).then(() => 0, errorCode);
  }

  /** @returns {Promise<string[]>} */
  topics() {
    return this.admin.listTopics();
  }

  /**
   * @param {string} topic
   * @returns {Promise<Record<string, string>>}
   */
  async settings(topic) {
    const resources = [{ type: ConfigResourceTypes.TOPIC, name: topic }];
    const found = await this.admin.describeConfigs({ resources, includeSynonyms: false });
    const entries = found.resources[0].configEntries;
    return Object.fromEntries(entries.map((entry) => [entry.configName, entry.configValue]));
  }

  /** @returns {Promise<string[]>} */
  async groups() {
    const { groups } = await this.admin.listGroups();
    return groups.map((group) => group.groupId);
  }

  /**
   * @param {string} groupId
   * @returns {Promise<{state: string, members: number[][]}>}
   */
  async describe(groupId) {
    const [group] = (await this.admin.describeGroups([groupId])).groups;
    const members = group.members.map((member) => {
      const decoded = AssignerProtocol.MemberAssignment.decode(member.memberAssignment);
      return Object.values(decoded?.assignment ?? {}).flat();
    });
    return { state: group.state, members };
  }

  /**
   * @param {string} groupId
   * @returns {Promise<number>}
   */
  async committed(groupId) {
    const topics = await this.admin.fetchOffsets({ groupId });
    const partitions = topics.flatMap((topic) => topic.partitions);
    return partitions.reduce((sum, partition) => sum + Number(partition.offset), 0);
  }
}

/**
 * @param {import("kafkajs").EachMessagePayload} payload
 * @returns {Promise<void>}
 */
async function printMessage({ partition, message }) {
  console.log(`${partition} ${message.offset} ${message.key}:${message.value}`);
}

/**
 * Returns the same keys and values as `messages::numbered`.
 *
 * @param {number} first
 * @param {number} end
 * @returns {{key: string, value: string}[]}
 */
function numbered(first, end) {
  return Array.from({ length: end - first }, (_, index) => {
    const digits = String(first + index);
    return { key: digits.padStart(8, "0"), value: digits.padStart(200, "0") };
  });
}

/**
 * @param {string} setting
 * @returns {{name: string, value: string}}
 */
function parseSetting(setting) {
  const [name, value] = setting.split("=");
  return { name, value };
}

/**
 * Returns the code of a broker's error, and throws any other error again.
 *
 * @param {Error & {code?: number, errors?: {code?: number}[], cause?: {code?: number}}} error
 * @returns {number}
 */
function errorCode(error) {
  const code = error.code ?? error.errors?.[0].code ?? error.cause?.code;
  if (typeof code !== "number") {
    throw error;
  }
  return code;
}

/** @returns {Promise<void>} */
async function main() {
  const [brokers, operation, ...rest] = process.argv.slice(2);
  const driver = new Driver(brokers);
  await driver.admin.connect();
  const result = await driver[operation](...rest);
  await driver.admin.disconnect();
  if (result !== undefined) {
    console.log(JSON.stringify(result));
  }
}

main();
