// Is an oldClient of old_clients_test.go.
const { Kafka, CompressionCodecs, CompressionTypes, logLevel } = require("kafkajs");
CompressionCodecs[CompressionTypes.Snappy] = require("kafkajs-snappy");

async function main(servers, ...topics) {
  const logCreator = () => ({ log }) => console.error(JSON.stringify(log));
  const kafka = new Kafka({ brokers: servers.split(","), logLevel: logLevel.WARN, logCreator });
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic: topics[0], messages: [{ value: "end" }] });
  await producer.disconnect();

  const consumer = kafka.consumer({ groupId: topics[0] });
  const left = new Set(topics);
  await consumer.connect();
  await consumer.subscribe({ topics, fromBeginning: true });
  await new Promise((resolve, reject) => {
    consumer.on(consumer.events.CRASH, (event) => reject(event.payload.error));
    consumer.run({
      eachMessage: async ({ topic, message }) => {
        console.log(`${topic} ${message.offset} ${message.value}`);
        if (`${message.value}` === "end" && left.delete(topic) && left.size === 0) {
          resolve();
        }
      },
    });
  });
  await consumer.disconnect();
}

main(...process.argv.slice(2));
