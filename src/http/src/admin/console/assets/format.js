// Numbers, times and bytes as text. Offsets arrive as strings and never become a Number.

const orDash = (format) => (value) => (value == null ? '–' : format(value));
const pad = (number, width = 2, radix = 10) => number.toString(radix).padStart(width, '0');

function scaled(value, units) {
  let unit = 0;
  for (; Math.abs(value) >= 999.5 && unit < units.length - 1; unit++) value /= 1000;
  return Number(value.toFixed(Math.abs(value) < 100 ? 1 : 0)) + units[unit];
}

export const big = (text) => (text == null ? null : BigInt(text));
export const plain = orDash(String);
export const count = orDash((value) => String(value).replace(/\B(?=(\d{3})+$)/g, ','));
export const short = orDash((value) => scaled(value, ['', 'k', 'M', 'G', 'T']));
export const bytes = orDash((value) => scaled(Math.round(value), [' B', ' kB', ' MB', ' GB', ' TB', ' PB']));
export const byteRate = orDash((value) => `${bytes(value)}/s`);
export const micros = orDash((value) => scaled(value, [' µs', ' ms', ' s']));
export const percent = orDash((value) => scaled(value, ['%']));

export const ago = orDash((ms) => `${duration(ms)} ago`);

export function duration(ms) {
  const units = [[86_400_000, 'd'], [3_600_000, 'h'], [60_000, 'min'], [1000, 's']];
  const [size, name] = units.find(([size]) => ms >= size) ?? [1, 'ms'];
  return `${Number((ms / size).toFixed(1))} ${name}`;
}

/** In the browser's time zone. What is not a date stays a number. */
export function time(ms) {
  const date = new Date(Number(ms));
  if (ms < 0 || Number.isNaN(date.getTime())) return String(ms);
  const day = `${date.getFullYear()}-${pad(date.getMonth() + 1)}-${pad(date.getDate())}`;
  return `${day} ${pad(date.getHours())}:${pad(date.getMinutes())}:${pad(date.getSeconds())}.${pad(date.getMilliseconds(), 3)}`;
}

/** Spells out control characters, and those that are invisible or reorder the text around them. */
export const visible = (text) => text.replace(/\r(?!\n)|[\0-\b\v\f\x0e-\x1f\x7f-\x9f\u200b\u202a-\u202e\u2066-\u2069\ufeff]/g,
  (character) => `\\u${pad(character.charCodeAt(0), 4, 16)}`);

export const hex = (data) => Array.from(data, (byte) => pad(byte, 2, 16)).join(' ');

export function hexDump(data) {
  const lines = [];
  for (let at = 0; at < data.length; at += 16) {
    const row = data.subarray(at, at + 16);
    lines.push(`${pad(at, 8, 16)}  ${hex(row).padEnd(47)}  ${String.fromCharCode(...row).replace(/[^ -~]/g, '.')}`);
  }
  return lines.join('\n');
}

export function isJson(text) {
  try { JSON.parse(text); } catch { return false; }
  return true;
}

/** Resolves the escapes that JSON does not need, in text that begins as JSON. It may be cut off. */
export function unescapeJson(text) {
  if (!/^\s*[{["]/.test(text)) return text;
  return text.replace(/\\ud[89ab]\w\w\\ud[c-f]\w\w|\\u\w{4}|\\./gi,
    (escape) => (isJson(`"${escape}"`) ? JSON.stringify(JSON.parse(`"${escape}"`)).slice(1, -1) : escape));
}

/** Null if `text` is not JSON. Works on tokens, because parsing would round large numbers and drop repeated keys. */
export function indentJson(text) {
  if (!isJson(text)) return null;
  const INDENT_MAX = 20;
  let depth = 0;
  const newline = () => `\n${'  '.repeat(Math.min(depth, INDENT_MAX))}`;
  return text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|\{\}|\[\]|[{}[\],:]|\s+/g, (token) => {
    switch (token) {
      case '{': case '[': depth++; return token + newline();
      case '}': case ']': depth--; return newline() + token;
      case ',': return token + newline();
      case ':': return ': ';
      default: return token.trim();
    }
  });
}
