// Saving records as JSON lines or CSV. Nothing is cut off, and the dialog says what a file lacks.

import { get } from './api.js';
import { choice, dialog, fill, h, notice, parameters, saveFile } from './dom.js';
import { bytes, count, isJson, unescapeJson } from './format.js';
import { asNumber, decodedPart, fieldText, isPartial, storedText } from './parts.js';

/** The browser holds the file in memory. */
export const SAVED_MAX = { records: 10_000, bytes: 100_000_000 };
const FORMULA = /^[\s\0-\x1f]*[=+\-@＝＋－＠]|^[\t\r\n']/;
/** A spreadsheet would round these, drop their zeros or take them for a date. */
const NUMERIC = /^\s*[\d.][\d\s.,:/%eE+-]*$/;
const SAFE_NUMBER = /^(?=.{1,15}$)(0|[1-9]\d*)(\.\d+)?$/;

/** `[text, encoding]`. */
function savedBytes(part) {
  const text = part && storedText(part);
  return part && text == null ? [part.base64, 'base64'] : [text, part && 'text'];
}

/** The same for a key or a value, in the list's format. JSON stays text, because parsing would round its numbers. */
function savedPart(part, isKey) {
  const { format } = parameters();
  if (part && format === 'hex') return [part.base64, 'base64'];
  const [decoded, number] = [decodedPart(part), part && asNumber(part, isKey)];
  if (!decoded && number != null) return [number, 'number'];
  const [text, encoding] = savedBytes(decoded || part);
  const isDocument = encoding === 'text' && format !== 'text' && (decoded || /^\s*[{[]/.test(text)) && isJson(text);
  return isDocument ? [unescapeJson(text).replace(/[\r\n]\s*/g, ''), 'json'] : [text, encoding];
}

const savedHeaders = (record) => JSON.stringify(record.headers.map(([name, part]) => {
  const [value, encoding] = savedBytes(part);
  return { name: fieldText(name), value, encoding };
}));

function jsonLine(topic, record, columns) {
  const { partition, offset, timestamp, outcome, fields } = record;
  const member = (name) => {
    const [text, encoding] = savedPart(record[name], name === 'key');
    const isLiteral = encoding === 'json' || (encoding === 'number' && isJson(text));
    return `"${name}":${isLiteral ? text : JSON.stringify(text)},"${name}_encoding":${JSON.stringify(encoding)}`;
  };
  const cells = Object.fromEntries(columns.map((title, at) => [title, fields[at] && fieldText(fields[at])]));
  return `{"topic":${JSON.stringify(topic)},"partition":${partition},"offset":${offset},"timestamp":${timestamp},${member('key')},${member('value')},`
    + `"headers":${savedHeaders(record)},"transaction":${JSON.stringify(outcome)}${columns.length ? `,"fields":${JSON.stringify(cells)}` : ''}}\n`;
}

function csvCell(value) {
  const text = String(value ?? '');
  const isConverted = FORMULA.test(text) || (NUMERIC.test(text) && !SAFE_NUMBER.test(text));
  return `"${isConverted ? "'" : ''}${text.replaceAll('"', '""')}"`;
}

const csvRow = (cells) => `${cells.map(csvCell).join(',')}\r\n`;
const CSV_TITLES = ['topic', 'partition', 'offset', 'timestamp', 'key', 'key_encoding', 'value', 'value_encoding', 'headers', 'transaction'];

function csvLine(topic, record) {
  const { partition, offset, timestamp, key, value, outcome, fields } = record;
  const date = (timestamp >= 0 && new Date(Number(timestamp)).toJSON()) || timestamp;
  return csvRow([topic, partition, offset, date, ...savedPart(key, true), ...savedPart(value, false), savedHeaders(record), outcome,
    ...fields.map((part) => part && fieldText(part))]);
}

/** Excel reads a file as UTF-8 only after a byte order mark. */
const FILE_TYPES = {
  jsonl: { head: () => '', line: jsonLine },
  csv: { head: (columns) => `\ufeff${csvRow([...CSV_TITLES, ...columns])}`, line: csvLine },
};

/** Reads a record again if the list has only its beginning. */
async function wholeRecord(name, record, columns) {
  const { partition, offset, key, value, headers, fields } = record;
  if (record.error) return record;
  const parts = [key, key?.decoded, value, value?.decoded, ...headers.flat(), ...fields];
  if (headers.length === record.header_count && !parts.some(isPartial)) return record;
  const whole = await get('whole-record', { name, partition, offset, columns: columns.join(',') }).catch((error) => ({ error: error.message }));
  return { ...record, ...whole };
}

/** `pages` yields `{records, warnings}`. Returns null once `report(saved)` is false. */
async function collectLines(name, columns, pages, type, report) {
  const [lines, problems, encoder] = [[], new Set(), new TextEncoder()];
  let [size, hasFailed] = [0, false];
  for await (const { records, warnings } of pages) {
    warnings.forEach((text) => problems.add(text));
    for (const listed of records.filter((it) => !it.marker)) {
      if (lines.length >= SAVED_MAX.records || size >= SAVED_MAX.bytes) {
        return [lines, problems.add(`More records match, but a file ends at ${count(SAVED_MAX.records)} records or ${bytes(SAVED_MAX.bytes)}.`)];
      }
      const record = await wholeRecord(name, listed, columns);
      if (!record.error) {
        lines.push(encoder.encode(type.line(name, record, columns)));
        size += lines.at(-1).length;
      } else if (!hasFailed) {
        hasFailed = true;
        problems.add(`Some are missing, first ${record.partition}:${record.offset}. ${record.error}`);
      }
      if (!report(lines.length)) return null;
    }
    if (!report(lines.length)) return null;
  }
  return [lines, problems];
}

/** `shown` has the list's `records`, `warnings` and `columns`. `findAll()` yields the pages of the whole search. */
export function saveRecords(name, shown, findAll) {
  const result = h('div', { role: 'status' });
  const listed = shown.records.filter((it) => !it.marker).length;
  const scopes = { shown: `The ${count(listed)} in the list`, ...(findAll && { all: `All that match, up to ${count(SAVED_MAX.records)}` }) };
  const content = [choice('File format', 'extension', { jsonl: 'JSON lines', csv: 'CSV' }), choice('Records', 'scope', scopes), result];
  function report(saved) {
    fill(result, h('p.muted', `${count(saved)} records read…`));
    return result.isConnected;
  }
  dialog('Save records', content, 'Save', async ({ extension, scope }) => {
    const type = FILE_TYPES[extension];
    const collected = await collectLines(name, shown.columns, scope === 'all' ? findAll() : [shown], type, report).finally(() => fill(result));
    if (!collected) return;
    const [lines, problems] = collected;
    saveFile(`${name}.${extension}`, new Blob([type.head(shown.columns), ...lines]));
    if (problems.size) throw new Error(`Records saved: ${count(lines.length)}. ${[...problems].join(' ')}`);
  });
}
