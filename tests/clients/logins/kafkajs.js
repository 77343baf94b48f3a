// kafkajs for harness/logins.py.
const fs = require('fs')
const { Kafka, logLevel } = require('kafkajs')

async function roundTrip({ address, mechanism, user, password, ca, certificate, topic, value }) {
  const own = certificate ? fs.readFileSync(certificate) : undefined
  const oauthBearerProvider = async () => ({ value: password })
  const kafka = new Kafka({
    brokers: [address],
    logLevel: logLevel.NOTHING,
    connectionTimeout: 30000,
    ssl: ca ? { ca: fs.readFileSync(ca), key: own, cert: own } : undefined,
    sasl: mechanism ? { mechanism, username: user, password, oauthBearerProvider } : undefined,
  })
  const producer = kafka.producer({ retry: { retries: 0 } })
  const consumer = kafka.consumer({ groupId: value, maxWaitTimeInMs: 10 })
  try {
    await producer.connect()
    await producer.send({ topic, messages: [{ value, partition: 0 }] })
    await consumer.connect()
    await consumer.subscribe({ topic, fromBeginning: true })
    await new Promise((found, failed) => {
      consumer.run({ eachMessage: async ({ message }) => message.value.toString() === value && found() }).catch(failed)
    })
  } finally {
    await Promise.all([producer.disconnect(), consumer.disconnect()])
  }
}

async function main() {
  for (const login of JSON.parse(fs.readFileSync(0))) {
    console.log(await roundTrip(login).then(() => 'ok', error => `${error}`.replaceAll('\n', ' ')))
  }
  process.exit(0)
}

main()
