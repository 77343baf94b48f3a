// client.js URL VERSION CA: sends itself a message with each QoS and a large one, and prints what arrives.

const fs = require('node:fs');
const mqtt = require('mqtt');

async function main([url, version, ca]) {
  const client = await mqtt.connectAsync(url, { protocolVersion: Number(version), ca: fs.readFileSync(ca), reconnectPeriod: 0 });
  const topic = `js/${client.options.clientId}`;
  const sent = [[0, 1], [1, 200], [2, 0], [1, 300_000]];
  await client.subscribeAsync(topic, { qos: 2 });
  for (const [qos, size] of sent) {
    const arrived = new Promise((resolve) => client.once('message', (...message) => resolve(message[2])));
    await client.publishAsync(topic, Buffer.alloc(size, 'x'), { qos });
    const packet = await arrived;
    console.log(packet.qos, packet.payload.length);
  }
  await client.endAsync();
}

main(process.argv.slice(2));
