// A line chart. The pointer or the arrow keys choose the moment whose values the caption shows.

import { fill, h } from './dom.js';
import { time } from './format.js';

const clock = (ms) => time(ms).slice(11, 19);

function roundUp(value) {
  const magnitude = 10 ** Math.floor(Math.log10(value));
  return [1, 2, 4, 6, 8, 10].map((step) => step * magnitude).find((top) => top >= value);
}

/** `series` maps keys of the history to labels. Returns the node, and `show(history, spanMs)`. */
export function chart(title, format, series) {
  const keys = Object.keys(series);
  const [caption, scale, axis, cursor] = [h('figcaption'), h('small.axis'), h('small.axis'), h('path.muted')];
  let points = [];
  let ceiling = 1;
  let chosen = null;

  function choose(index) {
    chosen = index == null || !points.length ? null : Math.max(0, Math.min(index, points.length - 1));
    const point = points.at(chosen ?? -1);
    const values = keys.map((key, at) => h(`span.series${at}`, `${series[key]} `, h('b', format(point?.values[at]))));
    fill(caption, h('h3.grow', title), values);
    fill(scale, h('span', point ? format(ceiling) : 'Collecting samples…'), chosen != null && h('span', clock(point.ms)));
    cursor.setAttribute('d', chosen == null ? '' : `M${point.x},0v100`);
  }

  function onpointermove(event) {
    const { left, width } = plot.getBoundingClientRect();
    choose(points.findLastIndex((point) => point.x <= ((event.clientX - left) / width) * 100));
  }

  function onkeydown(event) {
    const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (step) choose((chosen ?? points.length) + step * (event.shiftKey ? 12 : 1));
  }

  /** A missing value interrupts the line. */
  function paths(at) {
    const runs = [[]];
    for (const { x, values } of points) {
      if (values[at] == null) runs.push([]);
      else runs.at(-1).push([x, 100 - (values[at] / ceiling) * 100]);
    }
    const path = (ending) => runs.filter((run) => run.length).map((run) => `M${run.join('L')}${ending(run)}`).join('');
    return [h(`path.area.series${at}`, { d: path((run) => `V100H${run[0][0]}z`) }), h(`path.series${at}`, { d: path(() => 'h0') })];
  }

  function show(history, spanMs) {
    const end = history.time.at(-1) ?? Date.now();
    const point = (ms, index) => ({ ms, x: 100 - ((end - ms) / spanMs) * 100, values: keys.map((key) => history[key][index]) });
    points = history.time.map(point).filter(({ x }) => x >= 0 && x <= 100);
    ceiling = roundUp(1.1 * Math.max(1, ...points.flatMap(({ values }) => values)));
    fill(plot, h('path.grid', { d: 'M0,0h100M0,50h100M0,100h100' }), keys.map((_, at) => paths(at)), cursor);
    fill(axis, [1, 0.5, 0].map((share) => h('span', clock(end - share * spanMs).slice(0, 5))));
    choose(chosen);
  }

  const leave = () => choose(null);
  const plot = h('svg', { viewBox: '0 0 100 100', preserveAspectRatio: 'none', 'aria-hidden': 'true', onpointermove });
  return { node: h('figure.card', { tabindex: 0, onkeydown, onblur: leave, onpointerleave: leave }, caption, scale, plot, axis), show };
}
