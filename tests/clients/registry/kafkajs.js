// Registers a schema of each format at the URL in its argument. A second client, without the first one's cache, decodes.
const {SchemaRegistry, SchemaType} = require('@kafkajs/confluent-schema-registry');

const schemas = {
  [SchemaType.AVRO]: JSON.stringify({type: 'record', name: 'Js', namespace: 'test', fields: [{name: 'text', type: 'string'}]}),
  [SchemaType.JSON]: JSON.stringify({type: 'object', properties: {text: {type: 'string'}}}),
  [SchemaType.PROTOBUF]: 'syntax = "proto3"; package test; message Js { string text = 1; }',
};

async function main(host) {
  for (const [type, schema] of Object.entries(schemas)) {
    const [writer, reader, subject] = [new SchemaRegistry({host}), new SchemaRegistry({host}), `js-${type}`];
    const {id} = await writer.register({type, schema}, {subject});
    const {text} = await reader.decode(await writer.encode(id, {text: 'héllo'}));
    const ids = [await reader.getLatestSchemaId(subject), await reader.getRegistryIdBySchema(subject, {type, schema})];
    console.log(type, text, ids.every(found => found === id));
  }
}

main(process.argv[2]);
