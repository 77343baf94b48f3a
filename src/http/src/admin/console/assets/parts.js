// The bytes of a key, a value or a header, which the broker sends as `{size, base64}`.

import { parameters } from './dom.js';
import { unescapeJson } from './format.js';

/** The methods of a DataView for Kafka's serializers of numbers, by size. */
const NUMBERS = { integer: { 2: 'getInt16', 4: 'getInt32', 8: 'getBigInt64' }, float: { 4: 'getFloat32', 8: 'getFloat64' } };
const BINARY = /[\0-\b\x0e-\x1a\ufffd]/;

export function decode(part) {
  const text = atob(part.base64);
  return new Uint8Array(text.length).map((_, at) => text.charCodeAt(at));
}

export const isPartial = (part) => part != null && atob(part.base64).length < part.size;

/** The exact text of a whole part, or null if it is binary. */
export function storedText(part) {
  try {
    const text = new TextDecoder('utf-8', { ignoreBOM: true, fatal: true }).decode(decode(part));
    return BINARY.test(text.replaceAll('\ufffd', '')) ? null : text;
  } catch {
    return null;
  }
}

/** Null for what is shown as hex. `data` is the beginning of `size` bytes, and may end inside a character. */
export function asText(data, size) {
  const { format = 'auto' } = parameters();
  const text = new TextDecoder('utf-8', { ignoreBOM: true }).decode(data, { stream: data.length < size });
  if (format === 'text') return text;
  return format === 'hex' || (format !== 'json' && BINARY.test(text)) ? null : unescapeJson(text);
}

/** Null for what is not shown as a number. A key of 4 or 8 bytes that is not text is one; a value also has to be small. */
export function asNumber(part, isKey) {
  if (part.size > 8) return null;
  const [data, { format = 'auto' }] = [decode(part), parameters()];
  const isLikely = format === 'auto' && part.size >= 4 && asText(data, part.size) == null && (isKey || [0, 255].includes(data[0]));
  const method = NUMBERS[isLikely ? 'integer' : format]?.[part.size];
  return method ? String(new DataView(data.buffer)[method](0)) : null;
}

/** The JSON that the broker has made of it, unless the user wants the bytes. */
export const decodedPart = (part) => ['auto', 'json'].includes(parameters().format ?? 'auto') && part?.decoded;

/** A field that is shown as a column. */
export const fieldText = (part) => new TextDecoder('utf-8', { ignoreBOM: true }).decode(decode(part), { stream: isPartial(part) });
