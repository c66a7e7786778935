// The viewer of a run. Time runs downwards, and each event gets a row in the order in which it happened.
// Text from the run enters the page only through textContent.
"use strict";

const $ = id => document.getElementById(id);
const run = JSON.parse($("run").textContent);
const events = run.events || [];

// ---- The model: lanes and items. An item is a request, a transaction or any other event. It can be selected.

const items = [], requests = new Map(), txnByStart = new Map(), txnByFirst = new Map(), txnByLast = new Map();
const senders = new Map(), servers = new Map();
const faults = [], failures = [], cycle = [];

function addItem(item) {
  item.id = items.length;
  items.push(item);
  return item;
}

function senderOf(e) {
  if (!e.task && !e.client) return null;
  const id = e.task ? "task " + e.task : "client " + e.client;
  if (!senders.has(id)) senders.set(id, {id, name: e.task || e.client, kind: e.task ? "task" : "client"});
  return senders.get(id);
}

function serverOf(e) {
  if (!e.pd && !e.store) return null;
  const order = e.pd ? Infinity : e.store;
  if (!servers.has(order)) servers.set(order, {order, name: e.pd ? "PD" : "store " + e.store, kind: "server"});
  return servers.get(order);
}

function addToRequest(e) {
  let r = requests.get(e.request);
  if (!r) {
    r = addItem({type: "request", first: e, events: [], faults: [], sender: e.sender, server: e.server});
    requests.set(e.request, r);
  }
  r.events.push(e);
  if (e.kind === "send") r.send = e;
  else if (e.kind === "fault") r.faults.push(e);
  else if (e.kind === "arrive") r.arrive ??= e;
  else if (e.kind === "execute") r.execute ??= e;
  else if (e.kind !== "wait") r.end = e;
  r.txn ||= e.txn;
  return r;
}

function buildModel() {
  for (let store = 1; store <= run.stores; store++) serverOf({store});
  const open = new Map(); // the event with which each lane's outage or hold began
  events.forEach((e, index) => {
    Object.assign(e, {index, sender: senderOf(e), server: serverOf(e)});
    for (const part of [e, ...e.cycle || []]) {
      for (const field of ["text", "error", "detail"]) part[field] = withTuples(part[field]);
    }
    const ofRequest = e.request && e.sender && e.server && !e.requested;
    e.item = ofRequest ? addToRequest(e) : addItem({type: "event", first: e});
    if (e.requested) return e.merged = true; // it is no fault, and the change in the cluster has its own row
    const cause = events[index - 1];
    if (e.kind === "cluster" && cause?.fault && cause === faults.at(-1) && cause.kind === "fault" && !cause.request &&
      !cause.text && cause.at === e.at) {
      e.fault = faults.pop().fault, cause.merged = true; // one row shows a fault of the cluster and its effect
    }
    if (e.kind === "fault" || e.fault || e.state === "held") faults.push(e);
    if (e.kind === "failure") failures.push(e);
    const lane = e.state && (e.server || e.sender);
    if (!lane) return;
    if (open.has(lane)) open.get(lane).until = e;
    if (e.state === "running") open.delete(lane); else open.set(lane, e);
  });
  for (const t of run.transactions) {
    const item = addItem({...t, type: "txn", first: events[t.first], last: events[t.last], sender: senderOf(t)});
    item.met = [];
    item.error = withTuples(t.error);
    txnByStart.set(t.txn, item);
    txnByFirst.set(t.first, item);
    txnByLast.set(t.last, item);
  }
  // Without tasks, as in a served cluster, idle clients would fill the diagram with their polls for timestamps.
  for (const {first, txn} of requests.values()) {
    if (first.verb === "Timestamp" && !first.task && !txnByStart.has(txn)) first.routine = true;
  }
  findFaultsOfTransactions();
  // A transaction of a cycle has no item if the log has dropped its events.
  const member = start => txnByStart.get(start) ?? {name: start};
  for (const failure of failures) {
    for (const step of failure.cycle || []) {
      cycle.push({first: member(step.first), then: member(step.then), text: step.text, failure});
    }
  }
}

// findFaultsOfTransactions lists in each transaction's field met the faults on its requests, the requests that it lost
// without such a fault, as in a crash, and the reorderings that held its task back.
function findFaultsOfTransactions() {
  const running = new Map(); // the latest transaction of each sender
  for (const e of events) {
    const begins = txnByFirst.get(e.index), r = e.item;
    if (begins) running.set(begins.sender, begins);
    const latest = running.get(e.sender), current = latest?.last.index >= e.index ? latest : undefined;
    if (e.state === "held") current?.met.push(e);
    if (r.type !== "request" || r.first.foreign) continue;
    if (e.kind !== "fault" && !((e.kind === "lost" || e.kind === "unsent") && r.faults.length === 0)) continue;
    // A task's requests to PD, such as for a commit timestamp, do not name their transaction.
    (txnByStart.get(r.txn) ?? (e.pd && e.task ? current : undefined))?.met.push(e);
  }
}

// causesOf returns the events at which a transaction's troubles began. A lost request began when it was sent.
const causesOf = t => t.met.map(e => e.kind === "lost" || e.kind === "unsent" ? e.item.first : e);

const isUnknown = t => t.told === "unknown" || t.outcome === "undecided";

// suspects returns the transactions of a list that have an unknown outcome, followed by those that met a fault.
function suspects(list) {
  return [...list.filter(isUnknown), ...list.filter(t => !isUnknown(t) && t.met.length > 0)];
}

// ---- Keys

const tuples = new Map(Object.entries(run.tuples || {})); // the text of each quoted key that is a tuple
const keyText = key => tuples.get(quote(key)) ?? quote(key);
const withTuples = text => text?.replace(/"(?:[^"\\\n]|\\.)*"/g, quoted => tuples.get(quoted) ?? quoted);

// forks maps the text of each key of the run to the positions at which it first differs from another key.
const forks = new Map();

function findForks() {
  const keysOf = e => [e.keys || [], e.ranges || [], [...e.reads || [], ...e.writes || []].map(p => p.key)].flat(2);
  const texts = [...new Set(events.flatMap(keysOf))].map(keyText).sort();
  for (const list of [texts, [...texts].reverse()]) {
    let previous = "", positions = [];
    for (const text of list) {
      let at = 0;
      while (at < text.length && text[at] === previous[at]) at++;
      positions = [...positions.filter(position => position < at), at];
      forks.set(text, [...forks.get(text) || [], ...positions]);
      previous = text;
    }
  }
}

// shortKey shortens the text of a key towards n characters. It keeps the start, the end and the characters around each
// fork, so different keys stay different. The parts that the key shares with others go first.
function shortKey(key, n) {
  const text = keyText(key), before = 4, after = 8;
  if (text.length <= n) return text;
  let excess = text.length - n, short = "", from = 0, last = 0;
  for (const at of [...forks.get(text) || [], text.length - before].sort((a, b) => a - b)) {
    const end = at - before, start = Math.max(last + after, end - excess - 1);
    if (end - start > 1) {
      short += text.slice(from, start) + "…";
      excess -= end - start - 1;
      from = end;
    }
    last = at;
  }
  return short + text.slice(from);
}

// pairText shortens a key and its value towards n characters.
function pairText(p, absent, n = Infinity) {
  const rest = p.absent ? " " + absent : "=" + quote(p.value), least = Math.min(rest.length, 10);
  const key = shortKey(p.key, n - least);
  return key + clip(rest, Math.max(n - key.length, least));
}

// ---- Texts

const quote = text => `"${text ?? ""}"`;
const clip = (text, n) => text.length > n ? text.slice(0, Math.max(n - 1, 1)) + "…" : text;
const firstLine = text => (text || "").split("\n")[0];
const count = (n, noun) => `${n.toLocaleString("en")} ${noun}${n === 1 ? "" : "s"}`;
const time = e => run.untimed ? "" : (e.at / 1e9).toFixed(6);
const duration = ns => ns >= 1e9 ? `${+(ns / 1e9).toFixed(2)} s` : `${+(ns / 1e6).toFixed(ns < 1e7 ? 2 : 0)} ms`;
const abridge = (words, n) => words.slice(0, n).join(" ") + (words.length > n ? ` +${words.length - n}` : "");
const readTexts = (list, n) => (list || []).map(p => pairText(p, "absent", n));
const writeTexts = (list, n) => (list || []).map(p => pairText(p, "deleted", n));
const rangeTexts = (list, n = Infinity) => (list || []).map(r => `[${r.map(key => shortKey(key, n / 2)).join(", ")})`);
const siteText = e => e.kind === "fault" && e.detail ? "\nin the call at " + e.detail : "";
const outcomeText = t => t.outcome + (t.told && t.told !== t.outcome ? ", reported as " + t.told : "");

const stepText = step => `${step.first.name} precedes ${step.then.name}, which ${step.text}`;
const stepsOf = t => cycle.filter(step => step.first === t || step.then === t);

function outcomeTone(t) {
  if (isUnknown(t)) return "warn";
  return t.outcome === "committed" ? "good" : t.outcome === "aborted" ? "bad" : "read";
}

function requestTone(r) {
  const e = r.first;
  if (e.routine) return "routine";
  if (e.pd || e.foreign) return "plain";
  return /Get|Scan|Coprocessor|Checksum/.test(e.verb) ? "read" : "write";
}

// subjectText returns the keys of a request, with their values if it writes.
function subjectText(e) {
  if (e.writes) return abridge(writeTexts(e.writes, 40), 3);
  return abridge([...(e.keys || []).map(key => shortKey(key, 40)), ...rangeTexts(e.ranges, 60)], 3);
}

// resultText returns the data that a request has read.
function resultText(r) {
  const e = r.end;
  if (e?.kind !== "reply" || e.error) return "";
  if (e.pd) return e.txn || (e.text || "").replace(/^PD: /, "");
  if (!e.reads) return r.first.ranges && requestTone(r) === "read" ? "nothing" : "";
  if (e.reads.length > 1 || r.first.ranges) return abridge(readTexts(e.reads, 32), 3);
  return e.reads[0].absent ? "absent" : clip(quote(e.reads[0].value), 40);
}

// errorText replaces the start timestamp of a lock's owner with the name of that transaction.
const errorText = text => text?.replace(/(?<=[")] by )\d+\.\d+/g, start => txnByStart.get(start)?.name ?? start);

function faultText(e) {
  if (!e.request) return e.text || e.fault;
  return `${e.sender.name}'s ${e.verb} ${subjectText(e)}`.trim() + " to " + e.server.name + (e.text ? " " + e.text : "");
}

// ---- Filters

function readFilter() {
  const name = $("txn").value.trim().toUpperCase();
  const txn = name && ([...txnByStart.values()].find(t => t.name === name || t.name === "T" + name)?.txn ?? name);
  return {
    key: $("key").value, txn, sender: senders.get($("task").value), routine: $("routine").checked,
    timestamps: $("timestamps").checked,
  };
}

function touchesKey(e, key) {
  const matches = k => k.includes(key) || tuples.get(quote(k))?.includes(key);
  return e.keys?.some(matches) || e.reads?.some(p => matches(p.key)) ||
    e.ranges?.some(([start, end]) => start <= key && (end === "" || key < end));
}

// passes reports whether a filter lets an item through. Failures and changes in the cluster always pass.
function passes(item, filter) {
  const e = item.first;
  if (item.type === "event") {
    if (e.kind === "result" || e.merged) return false; // another row shows it
    if (e.kind === "failure" || e.kind === "cluster" || e.kind === "fault") return true;
    return !filter.key && !filter.txn && (!filter.sender || e.sender === filter.sender);
  }
  const wanted = e.routine ? filter.routine : e.verb !== "Timestamp" || filter.timestamps || Boolean(item.end?.error);
  return (wanted || item.faults.length > 0) && (!filter.txn || item.txn === filter.txn) &&
    (!filter.sender || item.sender === filter.sender) &&
    (!filter.key || item.events.some(step => touchesKey(step, filter.key)));
}

// ---- Layout: x for each lane, and y for each event that passes the filter

const gutter = run.untimed ? 24 : 84, minGap = 5e6;
let lanes = [], shown = [], rows = [], gaps = [], width = 0, height = 0, selected = null;

// rowSpace returns the pixels that an event needs above and below its y.
function rowSpace(e) {
  switch (e.kind) {
    case "send": return [18, 1];
    case "arrive": case "execute": return [3, 0];
    case "reply": return e.error ? [4, 15] : [4, 1];
    case "lost": case "unsent": return [12, 8];
    case "failure": return [26, 22];
    default: return [13, 10];
  }
}

function layOutRows(filter) {
  for (const item of items) {
    item.top = undefined;
    item.passes = item.type !== "txn" && passes(item, filter);
  }
  shown = [], rows = [], gaps = [];
  let y = 6, previous = null;
  const extend = (item, to) => {
    if (item.top === undefined) shown.push(item), item.top = to;
    item.bottom = to;
  };
  const reach = e => {
    if (previous && e.at - previous.at >= minGap) gaps.push({y: y + 14, length: e.at - previous.at}), y += 22;
    previous = e;
  };
  for (const e of events) {
    e.y = undefined;
    const begins = txnByFirst.get(e.index);
    if (begins) begins.begin = e.item.passes ? Infinity : y + 16; // a band begins at its timestamp, even a hidden one
    if (e.item.passes) {
      reach(e);
      const [above, below] = rowSpace(e);
      e.y = y + above, y = e.y + below;
      rows.push(e);
      extend(e.item, e.y);
      const txn = txnByStart.get(e.item.txn);
      if (txn && !e.foreign && e.index <= txn.last.index) extend(txn, e.y);
    }
    const ended = txnByLast.get(e.index);
    if (ended?.top !== undefined) reach(e), extend(ended, y + 16), y += 28;
  }
  height = y + 30;
  for (const t of shown) if (t.type === "txn") t.top = Math.min(t.top, t.begin);
  shown.sort((a, b) => a.top - b.top || a.first.index - b.first.index);
  for (const e of rows) if (e.state && e.state !== "running") e.item.bottom = e.until?.y ?? height;
  placeBands();
}

// placeBands moves overlapping transactions of one lane apart.
function placeBands() {
  const ends = new Map(), maxSlots = 4;
  for (const t of shown.filter(item => item.type === "txn")) {
    if (!ends.has(t.sender)) ends.set(t.sender, Array(maxSlots).fill(0));
    const slots = ends.get(t.sender);
    t.slot = Math.max(slots.findIndex(end => end < t.top), 0);
    slots[t.slot] = t.bottom;
  }
}

function layOutLanes() {
  const used = new Set(rows.map(e => e.sender));
  for (const item of shown) used.add(item.sender);
  const left = [...senders.values()].filter(lane => used.has(lane));
  left.sort((a, b) => (a.kind === "client") - (b.kind === "client"));
  const right = [...servers.values()].filter(lane => lane.name !== "PD" || rows.some(e => e.server === lane));
  lanes = [...left, ...right.sort((a, b) => a.order - b.order)];
  // The senders get the room for their labels first, and the servers share the rest.
  const margin = 44, room = $("scroller").clientWidth - gutter - margin, serverShares = Math.max(right.length - 0.4, 0.6);
  const between = (least, most, value) => Math.max(least, Math.min(most, value));
  const nameWidth = between(56, 110, left.reduce((most, lane) => Math.max(most, lane.name.length), 0) * 7 + 28);
  const senderWidth = between(nameWidth, 380, (room - 82 * serverShares) / Math.max(left.length, 1));
  const serverWidth = between(82, 170, (room - senderWidth * left.length) / serverShares);
  let x = gutter + margin;
  $("lanes").replaceChildren();
  for (const lane of lanes) {
    lane.x = Math.round(x);
    const laneWidth = lane.kind === "server" ? serverWidth : senderWidth;
    x += laneWidth;
    const head = element("div", "lane " + lane.kind, lane.name);
    head.title = lane.kind === "client" ? `Requests of ${lane.name} that belong to no task` : lane.name;
    Object.assign(head.style, {left: lane.x + "px", maxWidth: Math.min(laneWidth, 170) - 4 + "px"});
    if (lane.id) head.onclick = () => setFilter("task", $("task").value === lane.id ? "" : lane.id);
    $("lanes").append(head);
  }
  width = Math.max($("scroller").clientWidth, Math.floor(x - 0.4 * serverWidth) - 1);
  $("lanes").style.width = $("sheet").style.width = width + "px";
  $("sheet").style.height = Math.max(height, $("scroller").clientHeight - $("lanes").offsetHeight) + "px";
}

// ---- Drawing. Only the rows near the viewport become elements, relative to origin.

let origin = 0, extent = 0, charWidth = 7.2, layers = {};

function element(tag, className, text) {
  const node = document.createElement(tag);
  if (className) node.className = className;
  if (text !== undefined) node.textContent = text;
  return node;
}

function shape(parent, tag, className, attributes = {}) {
  const node = document.createElementNS("http://www.w3.org/2000/svg", tag);
  node.setAttribute("class", className);
  for (const name in attributes) node.setAttribute(name, attributes[name]);
  parent.append(node);
  return node;
}

function group(layer, item, className) {
  const chosen = item === selected || selected?.type === "txn" && item.txn === selected.txn;
  return shape(layers[layer], "g", className + (chosen ? " selected" : ""), {"data-item": item.id});
}

const inView = y => y > origin - 30 && y < origin + extent + 30;

function line(g, className, x1, y1, x2, y2) {
  shape(g, "line", className, {x1, y1: y1 - origin, x2, y2: y2 - origin});
}

function box(g, className, x, top, boxWidth, bottom, rx) {
  top = Math.max(top - origin, -20), bottom = Math.min(bottom - origin, extent + 20);
  shape(g, "rect", className, {x, y: top, width: boxWidth, height: Math.max(bottom - top, 1), rx});
}

// label writes parts of the form [class, text] from x on, as far as they fit.
function label(g, x, y, parts, className = "label") {
  if (!inView(y)) return;
  let room = Math.floor((width - x - 8) / charWidth);
  const length = Math.min(room, parts.reduce((sum, [, part]) => sum + (part || "").length, 0));
  if (className === "label" && length > 0) box(g, "backdrop", x - 2, y - 10, length * charWidth + 4, y + 3, 3);
  const text = shape(g, "text", className, {x, y: y - origin});
  for (const [partClass, part] of parts) {
    if (part && room > 0) shape(text, "tspan", partClass).textContent = clip(part, room), room -= part.length;
  }
}

// tag draws text in a rounded box that begins at x, or is centred on it. It returns the box's right edge.
function tag(g, x, y, text, centred) {
  text = clip(text, Math.floor((width - gutter - 40) / charWidth));
  const size = text.length * charWidth + 14;
  x = Math.max(gutter, Math.min(centred ? x - size / 2 : x, width - size - 10));
  box(g, "tag", x, y - 9, size, y + 9, 9);
  label(g, x + 7, y + 4, [["verb", text]], "");
  return x + size;
}

function arrow(g, className, x1, y1, x2, y2, lost) {
  line(g, "hit", x1, y1, x2, y2);
  line(g, "arrow " + className, x1, y1, x2, y2);
  if (lost) return cross(g, x2, y2);
  const angle = Math.atan2(y2 - y1, x2 - x1) * 180 / Math.PI;
  shape(g, "path", "head", {d: "M0 0L-7 -3V3Z", transform: `translate(${x2} ${y2 - origin}) rotate(${angle})`});
}

function cross(g, x, y) {
  line(g, "cross", x - 4, y - 4, x + 4, y + 4);
  line(g, "cross", x - 4, y + 4, x + 4, y - 4);
}

function drawRequest(r) {
  const g = group("arrows", r, "request " + requestTone(r)), words = group("labels", r, requestTone(r));
  const from = r.sender.x + 6, to = r.server.x, {send, end} = r;
  const served = [r.execute, r.arrive].find(e => e && (!end || e.index < end.index));
  for (const e of r.events) {
    if (e.kind === "arrive" && send) arrow(g, e === r.arrive ? "" : "back", from, send.y, to - 1, e.y);
    if (e.kind === "execute") shape(g, "circle", "dot", {cx: e.server.x, cy: e.y - origin, r: 2.5});
    if (e.kind === "wait") label(words, to + 8, e.y + 4, [["dim", "waits for a lock"]]);
    if (e.kind === "fault") drawStrike(g, r, e);
  }
  if (served && end?.kind === "reply") arrow(g, "back", to, served.y, from, end.y);
  else if (send && end?.kind === "reply") arrow(g, "back", from, send.y, to - 1, end.y); // a probe
  else if (send && !r.arrive && !r.faults.some(e => e.fault === "request-lost")) {
    arrow(g, "back", from, send.y, from + 60, send.y + 3, Boolean(end));
  }
  if (send) {
    const subject = subjectText(send), result = resultText(r), other = send.foreign && txnByStart.get(send.txn);
    label(words, from + 6, send.y - 4, [["verb", send.verb], ["", subject && " " + subject],
      ["dim", other && " of " + other.name], ["dim", result && " → " + result]]);
  }
  if (end?.error) {
    const text = end.kind === "reply" ? errorText(end.error) : `${end.verb} ${end.kind}: ${end.error}`;
    label(words, from + 6, end.y + (end.kind === "reply" ? 13 : 4), [["error", text]]);
  }
}

// drawStrike marks a fault on its request. A lost message ends in a cross on its way.
function drawStrike(g, r, e) {
  const from = r.sender.x + 6, to = r.server.x, mark = group("labels", r, "fault bad solid");
  const atServer = r.events.findLast(step => step.index < e.index && ["arrive", "execute"].includes(step.kind));
  let x = to;
  if (e.fault === "request-lost" && r.send) {
    arrow(g, "", from, r.send.y, x = from + (to - from) * 0.6, e.y, true);
  } else if (e.fault === "reply-lost" && atServer) {
    const size = e.fault.length * charWidth + 24;
    x = Math.min(Math.max(from + (to - from) * 0.4, from + 6 + size), to - 24);
    arrow(g, "back", to, atServer.y, x, e.y, true);
    return tag(mark, x - size, e.y, e.fault);
  } else {
    const flying = r.send && r.arrive?.index > e.index;
    if (!atServer) x = flying ? from + (to - from) * (e.y - r.send.y) / (r.arrive.y - r.send.y) : from + 60;
    shape(mark, "circle", "dot", {cx: x, cy: e.y - origin, r: 4});
  }
  tag(mark, x + 10, e.y, e.fault);
}

function drawTransaction(t) {
  const x = t.sender.x - 6 - 9 * t.slot, words = group("labels", t, "txn " + outcomeTone(t));
  box(group("bands", t, outcomeTone(t)), "band", x, t.top - 12, 12, t.bottom + 9, 6);
  if (!inView(t.bottom)) return;
  const edge = tag(words, x + 18 + 9 * t.slot, t.bottom, `${t.name} ${outcomeText(t)}`);
  const step = cycle.find(step => step.first === t);
  const text = step ? `precedes ${step.then.name}, which ${step.text}` : errorText(t.error);
  label(words, edge + 8, t.bottom + 4, [["error", text]]);
}

// drawCycle draws an arrow from the end of each transaction of a cycle to the start of the one that it must precede.
function drawCycle() {
  for (const {first, then, failure} of cycle) {
    if (first.top === undefined || then.top === undefined) continue;
    const x = t => t.sender.x - 9 * t.slot;
    arrow(group("arrows", failure.item, "cycle bad"), "", x(first), first.bottom, x(then), then.top);
  }
}

function drawEvent(item) {
  const e = item.first, text = firstLine(e.text || e.fault), tone = e.kind === "hold" ? "warn" : "bad";
  const stores = lanes.filter(lane => lane.kind === "server"), lane = e.server || e.sender;
  const middle = stores.length ? (stores[0].x + stores.at(-1).x) / 2 : width / 2;
  if (lane && item.bottom > e.y) box(group("bands", item, tone), "outage", lane.x - 16, e.y, 32, item.bottom, 6);
  if (!inView(e.y)) return;
  if (e.kind === "failure") {
    const g = group("labels", item, "failure bad");
    box(g, "tag", gutter, e.y - 16, width - gutter - 12, e.y + 16, 8);
    label(g, gutter + 14, e.y + 4, [["verb", "FAILED  "], ["", e.text.replaceAll("\n", " ")]], "");
  } else if (e.kind === "fault" || e.fault) {
    tag(group("labels", item, "fault bad solid"), lane?.x ?? middle, e.y, text, true);
  } else if (e.kind === "cluster") {
    tag(group("labels", item, "plain"), lane?.x ?? middle, e.y, text, true);
  } else if (e.state === "held") {
    tag(group("labels", item, "hold warn solid"), (lane?.x ?? gutter) + 12, e.y, text);
  } else {
    const g = group("labels", item, e.kind === "hold" ? "warn" : "plain"), x = lane?.x ?? gutter;
    shape(g, "circle", "dot", {cx: x, cy: e.y - origin, r: 3});
    label(g, x + 12, e.y + 4, [[e.kind === "hold" ? "toned" : "", text]]);
  }
}

function drawAxis() {
  for (const lane of lanes) line(layers.axis, "lifeline", lane.x, origin, lane.x, origin + extent);
  for (const gap of gaps.filter(gap => inView(gap.y))) {
    line(layers.axis, "gap", gutter, gap.y, width, gap.y);
    label(layers.axis, 12, gap.y + 4, [["", "+" + duration(gap.length)]], "time");
  }
  for (const e of rows) {
    if (inView(e.y) && rowSpace(e)[0] > 10) {
      label(layers.axis, 12, e.y + (e.kind === "send" ? -4 : 4), [["", time(e)]], "time");
    }
  }
}

function draw() {
  const scroller = $("scroller"), svg = $("diagram"), spare = 300;
  origin = Math.max(0, Math.floor(scroller.scrollTop) - spare), extent = scroller.clientHeight + 2 * spare;
  Object.assign(svg.style, {top: origin + "px", width: width + "px", height: extent + "px"});
  svg.replaceChildren();
  for (const name of ["axis", "bands", "arrows", "labels"]) layers[name] = shape(svg, "g", name);
  drawAxis();
  for (const item of shown) {
    if (item.bottom < origin - 30 || item.top > origin + extent + 30) continue;
    (item.type === "request" ? drawRequest : item.type === "txn" ? drawTransaction : drawEvent)(item);
  }
  drawCycle();
  drawOverview();
}

// drawOverview draws the strip that shows where the faults and the viewport are in the whole run.
function drawOverview() {
  const canvas = $("overview"), scroller = $("scroller"), style = getComputedStyle(document.body);
  canvas.width = canvas.clientWidth, canvas.height = canvas.clientHeight;
  const pen = canvas.getContext("2d"), scale = canvas.height / scroller.scrollHeight;
  pen.fillStyle = style.getPropertyValue("--rule");
  if (scale < 1) pen.fillRect(0, scroller.scrollTop * scale, canvas.width, Math.max(canvas.height * scale, 3));
  const colours = {hold: style.getPropertyValue("--warn"), other: style.getPropertyValue("--bad")};
  for (const e of [...faults, ...failures].filter(e => e.y !== undefined)) {
    pen.fillStyle = colours[e.kind] || colours.other;
    pen.fillRect(2, (e.y + $("lanes").offsetHeight) * scale - 1, canvas.width - 4, e.kind === "failure" ? 5 : 2);
  }
}

// ---- The side panel

const maxCards = 100;

function button(text, action, className) {
  const node = element("button", className, text);
  node.onclick = action;
  return node;
}

function card(tone, heading, aside, body, item, e) {
  const node = button("", () => select(item, e), "card " + tone), head = element("b");
  head.append(element("span", "", heading), element("span", "", aside));
  node.append(head, clip(body, 600));
  return node;
}

function txnCard(t) {
  const lines = [["scans  ", rangeTexts(t.scans, 60)], ["reads  ", readTexts(t.reads, 60)],
    ["writes ", writeTexts(t.writes, 60)]]
    .flatMap(([verb, words]) => words.slice(0, 4).map((word, i) =>
      (i ? "       " : verb) + word + (i === 3 && words.length > 4 ? " …" : "")));
  const met = [...new Set(t.met.map(metText))], cause = causesOf(t).find(e => e.y !== undefined) ?? t.first;
  const node = card(outcomeTone(t), `${t.name} · ${t.sender.name}`, outcomeText(t), lines.join("\n"), t, cause);
  if (met.length > 0) {
    const more = met.length > 3 ? [`and ${met.length - 3} more`] : [];
    node.firstChild.after(element("span", "met", [...met.slice(0, 3), ...more].join("\n")));
  }
  return node;
}

// metText describes a fault that a transaction has met.
function metText(e) {
  if (e.kind === "hold") return firstLine(e.text);
  return e.kind === "fault" ? `${e.fault} on its ${e.verb}` : `${e.verb} ${e.kind}: ${e.error}`;
}

function stepCard(step) {
  const t = step.first.type ? step.first : step.failure.item;
  return card("bad", `${step.first.name} precedes ${step.then.name}`, "", "which " + step.text, t, t.first);
}

function faultCard(e) {
  if (e.kind === "hold") return card("warn", "reordering", time(e), e.text, e.item, e);
  return card("bad", e.fault || "fault", time(e), e.request || e.text ? faultText(e) + siteText(e) : "", e.item, e);
}

// section returns a heading and the cards of the first entries of a list.
function section(title, list, toCard) {
  if (list.length === 0) return [];
  const more = list.length > maxCards ? [element("p", "", `and ${count(list.length - maxCards, "other")}`)] : [];
  return [element("h2", "", title), ...list.slice(0, maxCards).map(toCard), ...more];
}

const block = (title, text) => text ? [element("h2", "", title), element("pre", "", text.trimEnd())] : [];

function summary() {
  const legend = element("div", "legend");
  for (const [tone, text] of [["read", "read"], ["write", "write"], ["good", "committed"], ["bad", "aborted, fault"],
    ["warn", "unknown, held"]]) legend.append(element("span", "chip " + tone, text));
  const txns = shown.filter(item => item.type === "txn"), leading = new Set(suspects(txns));
  return [
    ...section("Failure", failures, e => card("bad", e.task || "failed", time(e), e.text, e.item, e)),
    ...section("Cycle", cycle, stepCard),
    ...section("Unknown outcome or met a fault", [...leading], txnCard),
    ...section("Faults and reorderings", faults.filter(e => e.y !== undefined), faultCard),
    ...section(leading.size > 0 ? "Other transactions" : "Transactions", txns.filter(t => !leading.has(t)), txnCard),
    element("h2", "", "Legend"), legend,
    element("p", "", "Time runs downwards. A solid arrow is a request, a dashed one its reply, and a band a " +
      "transaction. Click any of them for details."),
  ];
}

function requestDetails(r) {
  const e = r.first, txn = txnByStart.get(r.txn), both = step => step && [step.text, step.detail].filter(Boolean);
  const steps = {
    send: "sent", arrive: "arrives", wait: "waits for a lock", execute: "executed", reply: "reply arrives",
    lost: "lost: it may have been applied", unsent: "unsent: it was not applied",
  };
  const history = r.events.map(step => `${time(step)}  ${steps[step.kind] || "fault: " + step.fault}`.trim());
  return [
    element("h3", "", `${e.verb} ${subjectText(e)}`.trim()),
    element("p", "", `${r.sender.name} → ${r.server.name} · request ${e.request}` +
      (e.task && e.client && e.client !== "client" ? ` · client ${e.client}` : "")),
    ...section("Faults", r.faults, faultCard), ...block("History", history.join("\n")),
    ...block("Request", both(r.send)?.join("\n\n")),
    ...(r.end?.kind === "reply" ? block("Reply", both(r.end).join("\n\n") +
      (r.end.text === e.verb ? ": no error" : "")) :
      [...block("No reply", r.end?.error), ...block("Result in the store", r.execute?.text)]),
    ...section("Transaction", txn ? [txn] : [], txnCard),
  ];
}

function txnDetails(t) {
  const all = words => words.join("\n") + (t.partial && words.length ? "\n…" : "");
  return [
    button("Show only this", () => setFilter("txn", t.name)),
    element("h3", "", `${t.name} of ${t.sender.name}: ${outcomeText(t)}`), element("p", "", "start_ts " + t.txn),
    ...block("Faults", t.met.map(e => `${time(e)}  ${metText(e)}`.trim()).join("\n")),
    ...block("Cycle", stepsOf(t).map(stepText).join("\n")),
    ...block("Error", t.error), ...block("Scans", rangeTexts(t.scans).join("\n")),
    ...block("Reads", all(readTexts(t.reads))), ...block("Writes", all(writeTexts(t.writes))),
  ];
}

function eventDetails({first: e}) {
  const titles = {failure: "Failure", fault: "Fault", cluster: "Change in the cluster", hold: "Reordering"};
  return [
    element("h3", "", e.fault ? "Fault: " + e.fault : titles[e.kind] || "Message"),
    element("p", "", [e.sender?.name, time(e) && `at ${time(e)} s`].filter(Boolean).join(" ")),
    ...block("Text", e.text || e.fault), ...section("Cycle", cycle.filter(step => step.failure === e), stepCard),
    ...block("Call stack", e.detail),
  ];
}

function fillPanel() {
  const details = {request: requestDetails, txn: txnDetails, event: eventDetails};
  $("panel").replaceChildren(
    ...(selected ? [button("← Summary", () => select(null)), ...details[selected.type](selected)] : summary()));
  $("panel").scrollTop = 0;
}

// ---- Interaction

// select shows the details of an item. It scrolls to the event e, if that is given and out of sight.
function select(item, e) {
  selected = item;
  if (e) reveal(e.y ?? item.top);
  fillPanel();
  draw();
}

function reveal(y) {
  const scroller = $("scroller");
  if (y < scroller.scrollTop + 20 || y > scroller.scrollTop + scroller.clientHeight - 80) {
    scroller.scrollTop = y - scroller.clientHeight / 3;
  }
}

function setFilter(id, value) {
  $(id).value = value;
  refresh();
}

function refresh() {
  const filter = readFilter();
  layOutRows(filter);
  layOutLanes();
  layOutLanes(); // again, because the first pass may have added or removed the scroll bar
  $("clear").hidden = !filter.key && !filter.txn && !filter.sender;
  $("empty").hidden = rows.length > 0;
  $("sheet").hidden = rows.length === 0;
  $("count").textContent = `${rows.length.toLocaleString("en")} of ${count(events.length, "event")}` +
    (run.dropped ? `; ${count(run.dropped, "earlier event")} not kept` : "");
  if (selected?.top === undefined) selected = null;
  select(selected, selected?.first);
}

function onKey(key) {
  if (key.target.closest("input, select") || key.ctrlKey || key.metaKey || key.altKey) return;
  if (key.key === "Escape") select(null);
  const step = {j: 1, k: -1}[key.key];
  if (!step) return;
  const next = selected ? shown[shown.indexOf(selected) + step] : shown.find(item => item.top > $("scroller").scrollTop);
  if (next) select(next, next.first);
}

function listen() {
  let pending = false;
  $("scroller").onscroll = () => {
    if (!pending) requestAnimationFrame(() => (pending = false, draw()));
    pending = true;
  };
  $("diagram").onclick = click => select(items[click.target.closest("[data-item]")?.dataset.item] ?? null);
  $("overview").onclick = click => {
    const scroller = $("scroller");
    scroller.scrollTop = click.offsetY / $("overview").height * scroller.scrollHeight - scroller.clientHeight / 2;
  };
  $("filters").oninput = refresh;
  $("filters").onsubmit = submit => submit.preventDefault();
  $("filters").onreset = () => setTimeout(refresh);
  addEventListener("keydown", onKey);
  addEventListener("resize", () => (layOutLanes(), draw()));
  matchMedia("(prefers-color-scheme: dark)").onchange = draw;
}

function start() {
  buildModel();
  findForks();
  $("title").textContent = run.title;
  $("caption").textContent = $("caption").title = run.caption || "";
  Object.assign($("verdict"), {hidden: failures.length === 0, className: "bad", textContent: "failed"});
  for (const lane of senders.values()) $("task").append(new Option(lane.name, lane.id));
  for (const t of [...txnByStart.values()].slice(0, 1000)) {
    $("txns").append(new Option(`${t.sender.name}, ${t.outcome}`, t.name));
  }
  const sample = shape($("diagram"), "text", "");
  sample.textContent = "0".repeat(50);
  charWidth = sample.getComputedTextLength() / 50 || charWidth;
  listen();
  refresh();
  const causes = suspects([...txnByStart.values()]).flatMap(causesOf);
  const inCycle = cycle.flatMap(({first}) => rows.find(e => e.y >= first.top) ?? []);
  const focus = [...inCycle, ...causes, ...faults, ...failures].find(e => e.y !== undefined);
  if (focus) reveal(focus.y), draw();
  $("scroller").focus();
}

start();
