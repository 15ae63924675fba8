// node-redis in three instances of a web application, as a client of run.py: node node_redis.js PORT
//
// All requests of an instance share one connection. Each passes a rate limiter, stores a session, reads
// it back and announces it. Each instance also subscribes to the announcements.
"use strict";

const assert = require("node:assert/strict");
const { once } = require("node:events");
const { setTimeout: sleep } = require("node:timers/promises");
const { createClient, defineScript } = require("redis");

const INSTANCES = 3;
const USERS_PER_INSTANCE = 16;
// Each instance serves this many requests before the kill, and again after the recovery.
const REQUESTS = 200;

const limit = defineScript({
  NUMBER_OF_KEYS: 1,
  SCRIPT: `local hits = redis.call('incr', KEYS[1])
           if hits == 1 then redis.call('expire', KEYS[1], 600) end
           return hits`,
  transformArguments: (key) => [key],
});

const acknowledged = { hits: [], sessions: [], messages: [] };
const errors = [];
let requests = 0;

async function until(what, holds) {
  const deadline = performance.now() + 30_000;
  while (!(await holds())) {
    assert(performance.now() < deadline, `timeout while waiting for ${what}: ${errors.at(-1)}`);
    await sleep(10);
  }
}

async function connect() {
  const client = createClient({ url: `redis://127.0.0.1:${process.argv[2]}`, scripts: { limit } });
  // Without a listener, a lost connection ends the process.
  client.on("error", () => {});
  await client.connect();
  return client;
}

async function subscribe(instance) {
  instance.subscriber = await connect();
  instance.subscriber.on("reconnecting", () => (instance.hasReconnected = true));
  await instance.subscriber.subscribe("logins", (message) => instance.received.push(message));
}

async function serve({ client }) {
  const session = `session:${requests++}`;
  acknowledged.hits.push(await client.limit("hits"));
  await client.set(session, session, { EX: 600 });
  acknowledged.sessions.push(session);
  assert.equal(await client.get(session), session);
  const receivers = await client.publish("logins", session);
  acknowledged.messages.push(session);
  return receivers;
}

// Serves requests until `isDone`, and returns the subscriber counts of those that succeeded.
async function load(instance, isDone) {
  const counts = [];
  const user = async () => {
    while (!isDone(counts.length)) {
      try {
        counts.push(await serve(instance));
      } catch (error) {
        if (error instanceof assert.AssertionError) throw error;
        errors.push(error.message);
      }
    }
  };
  await Promise.all(Array.from({ length: USERS_PER_INSTANCE }, user));
  return counts;
}

async function checkWithoutFault(instances) {
  const [firstMessage, firstError] = [acknowledged.messages.length, errors.length];
  const isDone = (served) => served >= REQUESTS || errors.length > firstError;
  const counts = await Promise.all(instances.map((instance) => load(instance, isDone)));
  assert.deepEqual(errors.slice(firstError), []);
  assert.deepEqual(new Set(counts.flat()), new Set([INSTANCES]), "PUBLISH counts all subscribers");
  const sent = new Set(acknowledged.messages.slice(firstMessage));
  const received = () => instances.map((each) => each.received.filter((message) => sent.has(message)));
  await until("the messages", () => received().every((messages) => messages.length >= sent.size));
  for (const messages of received()) {
    assert.deepEqual([...messages].sort(), [...sent].sort(), "each message arrives once");
    assert.deepEqual(messages, received()[0], "messages have one order");
  }
}

async function failOver(instances) {
  let hasRecovered = false;
  once(process.stdin, "data").then(() => (hasRecovered = true));
  const loads = instances.map((instance) => load(instance, () => hasRecovered));
  const underLoad = requests + REQUESTS;
  await until("the load", () => requests >= underLoad);
  console.log("writing");
  await Promise.all(loads);
  for (const { client } of instances) {
    const subscribers = () => client.pubSubNumSub("logins").catch(() => ({}));
    await until("the subscriptions", async () => (await subscribers()).logins === INSTANCES);
  }
}

async function checkNothingIsLost(instances) {
  const { hits, sessions, messages } = acknowledged;
  assert.equal(new Set(hits).size, hits.length, "an acknowledged hit was undone");
  for (const { client, received, hasReconnected } of instances) {
    assert.deepEqual(await client.mGet(sessions), sessions);
    const counter = Number(await client.get("hits"));
    assert(hits.length <= counter && counter <= requests, `${counter} hits of ${requests} requests`);
    const arrived = new Set(received);
    if (!hasReconnected) assert.deepEqual(messages.filter((message) => !arrived.has(message)), []);
  }
}

async function main() {
  // Connections in a row reach different nodes.
  const instances = [];
  while (instances.length < INSTANCES) instances.push({ client: await connect(), received: [] });
  for (const instance of instances) await subscribe(instance);

  await checkWithoutFault(instances);
  await failOver(instances);
  await checkWithoutFault(instances);
  await checkNothingIsLost(instances);

  const reconnected = instances.filter((instance) => instance.hasReconnected).length;
  assert(reconnected > 0, "the kill has hit no subscriber");
  console.log(`${requests} requests, ${errors.length} failed, ${reconnected} subscribers reconnected`);
  console.log([...new Set(errors)].join("\n"));
  process.exit();
}

main();
