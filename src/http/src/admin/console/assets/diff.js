// The differences between two texts, by line.

/** Beyond this, the part between the first and the last difference is shown as replaced. */
const DIFF_CELLS_MAX = 4_000_000;

/** Each line with its sign: '-' if only `before` has it, '+' if only `after` has it, else ' '. */
export function diffLines(before, after) {
  const [a, b] = [before.split('\n'), after.split('\n')];
  const signed = (sign, lines) => lines.map((text) => [sign, text]);
  let [head, tail] = [0, 0];
  while (head < Math.min(a.length, b.length) && a[head] === b[head]) head++;
  while (head + tail < Math.min(a.length, b.length) && a.at(-1 - tail) === b.at(-1 - tail)) tail++;
  const [old, now] = [a.slice(head, a.length - tail), b.slice(head, b.length - tail)];
  const middle = (old.length + 1) * (now.length + 1) > DIFF_CELLS_MAX ? [...signed('-', old), ...signed('+', now)] : align(old, now);
  return [...signed(' ', a.slice(0, head)), ...middle, ...signed(' ', a.slice(a.length - tail))];
}

/** By the longest common subsequence. */
function align(a, b) {
  const width = b.length + 1;
  const common = new Uint16Array((a.length + 1) * width);
  for (let i = a.length - 1; i >= 0; i--) {
    for (let j = b.length - 1, at = i * width + j; j >= 0; j--, at--) {
      common[at] = a[i] === b[j] ? common[at + width + 1] + 1 : Math.max(common[at + width], common[at + 1]);
    }
  }
  const lines = [];
  for (let [i, j] = [0, 0]; i < a.length || j < b.length;) {
    if (a[i] === b[j]) {
      lines.push([' ', a[i++]]);
      j++;
    } else if (j === b.length || (i < a.length && common[(i + 1) * width + j] >= common[i * width + j + 1])) lines.push(['-', a[i++]]);
    else lines.push(['+', b[j++]]);
  }
  return lines;
}
