// The page of the control port. It polls the API. All data reaches the document as text nodes, never as markup.
'use strict';

const pollInterval = 500; // ms
const maxEvents = 2000; // events that the page keeps
const maxRows = 300; // events and regions that it shows

const byId = id => document.getElementById(id);
const plural = (n, noun) => `${n.toLocaleString('en')} ${noun}${n === 1 ? '' : 's'}`;

// el creates an element. Children are nodes or text; false and null are skipped.
function el(tag, properties, ...children) {
  const node = Object.assign(document.createElement(tag), properties);
  node.append(...children.filter(child => child !== false && child !== null));
  return node;
}

async function call(path, body) {
  const response = await fetch('api/' + path, body && {
    method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify(body),
  });
  const result = await response.json();
  if (!response.ok) throw new Error(result.error);
  return result;
}

// actions counts the finished actions, so that a slow poll cannot overwrite the state that an action has returned.
let actions = 0;

// act posts an action, and reports whether it succeeded.
async function act(path, body = {}) {
  byId('error').hidden = true;
  try {
    const state = await call(path, body);
    actions++;
    showState(state);
    return true;
  } catch (error) {
    Object.assign(byId('error'), { textContent: error.message, hidden: false });
    return false;
  }
}

// button returns a button that posts an action. Its name identifies it across redraws.
function button(label, path, body, properties) {
  const name = path + JSON.stringify(body ?? {});
  return el('button', { name, onclick: () => act(path, body), ...properties }, label);
}

// fill redraws a container if its data has changed, and keeps the keyboard focus.
const drawn = new Map();
function fill(id, data, draw) {
  const text = JSON.stringify(data);
  if (drawn.get(id) === text) return;
  drawn.set(id, text);
  const container = byId(id);
  const focused = container.contains(document.activeElement) && document.activeElement.name;
  container.replaceChildren(...draw());
  if (focused) [...container.querySelectorAll('button')].find(b => b.name === focused)?.focus();
}

const badge = (text, tone) => el('span', { className: 'badge ' + tone }, text);
const cell = (className, ...children) => el('td', { className }, ...children);
const heading = (text, className = '') => el('th', { className }, text);
const row = (...cells) => el('tr', {}, ...cells);
const toneOf = node =>
  node.state === 'crashed' ? 'bad' : node.state !== 'running' || node.isolated || node.disk_full ? 'warn' : 'good';

function nodeCard(id, name, node, facts, buttons) {
  const tone = toneOf(node);
  const states = [node.state !== 'running' && node.state, node.isolated && 'isolated', node.disk_full && 'disk full'];
  const badges = (tone === 'good' ? ['running'] : states.filter(Boolean)).map(text => badge(text, tone));
  return el('div', { id, className: 'node ' + tone },
    el('div', { className: 'title' }, el('h3', {}, name), ...badges),
    el('div', { className: 'mono' }, node.address),
    el('div', { className: 'muted' }, facts),
    el('div', { className: 'actions' }, ...buttons));
}

function storeCard(store, regions) {
  const action = (label, properties) => button(label, `stores/${store.id}/${label.toLowerCase()}`, {}, properties);
  const peers = regions.filter(r => r.stores.includes(store.id)).length;
  const leaders = regions.filter(r => r.leader === store.id).length;
  return nodeCard('store-' + store.id, 'Store ' + store.id, store,
    `${plural(peers, 'region')}, ${plural(leaders, 'leader')}`, [
      action(store.state === 'crashed' ? 'Restart' : 'Crash'),
      action(store.state === 'hung' ? 'Resume' : 'Hang', { disabled: store.state === 'crashed' }),
      action(store.isolated ? 'Rejoin' : 'Isolate'),
    ]);
}

function pdCard(pd) {
  const toggle = pd.state === 'running' ? button('Freeze', 'pd/freeze') : button('Resume', 'pd/resume');
  return nodeCard('pd', 'PD', pd, 'clients connect here', [toggle]);
}

function regionRow(region, stores, alone) {
  const bound = (key, open) => key ? cell('mono', key) : cell('muted', open);
  const peer = store => {
    const leads = region.leader === store.id, tone = toneOf(store);
    const title = leads ? `Store ${store.id} leads region ${region.id}` : `Transfer region ${region.id} to store ${store.id}`;
    return button('', 'transfer', { region: region.id, store: store.id },
      { className: 'peer ' + (tone === 'good' ? '' : tone), ariaPressed: String(leads), title, ariaLabel: title });
  };
  return row(
    cell('narrow', String(region.id), region.leader === 0 && ' ', region.leader === 0 && badge('no leader', 'bad')),
    bound(region.start, '−∞'), bound(region.end, '+∞'),
    ...stores.map(store => cell('narrow', region.stores.includes(store.id) && peer(store))),
    cell('narrow', button('Merge', 'merge', { region: region.id }, { disabled: alone, title: 'Merge into a neighbor' })));
}

function showHealth(state) {
  const injecting = state.faults.some(f => f.on) || state.script.some(line => line.struck === 0);
  const [text, tone] =
    state.pd.state !== 'running' ? ['PD is ' + state.pd.state, 'bad'] :
    state.regions.some(r => r.leader === 0) ? ['regions without a leader', 'bad'] :
    state.stores.some(s => toneOf(s) !== 'good') ? ['degraded', 'warn'] :
    injecting ? ['injecting faults', 'warn'] : ['healthy', 'good'];
  Object.assign(byId('health'), { textContent: text, className: 'badge ' + tone });
  byId('summary').textContent =
    [plural(state.regions.length, 'region'), plural(state.keys, 'key'), plural(state.raw_keys, 'raw key')].join(' · ');
}

function showState(state) {
  const { pd, stores, regions, locks, script, faults, unsupported } = state;
  showHealth(state);
  fill('nodes', [pd, stores, regions], () => [pdCard(pd), ...stores.map(store => storeCard(store, regions))]);
  fill('regions', [stores, regions], () => [
    row(heading('ID', 'narrow'), heading('Start'), heading('End'),
      ...stores.map(store => heading('Store ' + store.id, 'narrow')), heading('')),
    ...regions.slice(0, maxRows).map(region => regionRow(region, stores, regions.length === 1)),
    ...regions.length > maxRows ? [row(el('td', { colSpan: 3 }, `and ${regions.length - maxRows} more`))] : [],
  ]);
  byId('lock-count').textContent = state.lock_count === 0 ? 'No key is locked.' :
    (locks.length < state.lock_count ? `the first ${locks.length} of ` : '') + plural(state.lock_count, 'lock');
  fill('locks', locks, () => locks.length === 0 ? [] : [
    row(...['Key', 'Primary', 'Kind', 'Start timestamp', 'TTL'].map(text => heading(text))),
    ...locks.map(lock => row(cell('mono', lock.key), cell('mono', lock.primary), cell('', lock.kind),
      cell('mono', lock.start_ts), cell('', `${(lock.ttl_ms / 1000).toFixed(1)} s`))),
  ]);
  fill('lines', script, () => script.map(line => row(cell('mono', line.line),
    cell('narrow', line.struck ? badge('struck ' + plural(line.struck, 'request'), 'bad') : badge('waiting', 'warn')))));
  fill('faults', faults, () => faults.map(fault => {
    const toggle = button(fault.name, 'faults', { [fault.on ? 'off' : 'on']: [fault.name] },
      { name: fault.name, ariaPressed: String(fault.on) });
    if (fault.count > 0) toggle.append(el('b', { title: 'times so far' }, String(fault.count)));
    return toggle;
  }));
  byId('unsupported-section').hidden = unsupported.length === 0;
  fill('unsupported', unsupported, () => unsupported.map(name => row(cell('mono', name))));
}

// log holds the latest events, oldest first, each with its row once that has been drawn.
const log = { events: [], last: 0 };
const marks = { send: '→', reply: '←', lost: '×', unsent: '×', fault: '!', cluster: '•', wait: '…' };

// listed omits the steps of a request inside a store, which the diagram shows, and each fault that the change in the
// cluster at the same time describes better.
function listed(events) {
  const changes = new Set(events.filter(e => e.kind === 'cluster').map(e => e.at));
  return events.filter(e => e.kind in marks && e.line && !e.requested &&
    !(e.kind === 'fault' && !e.request && changes.has(e.at)));
}

// isRoutine includes timestamps, because idle clients poll for them.
const isRoutine = event => event.kind !== 'fault' && Boolean(event.routine || event.verb === 'Timestamp');

// lineOf removes the time and the parts that have their own column from an event's line in the trace.
const lineOf = event => event.line.replace(/^t=\S+\s+(\S+ [→←] |!! |-- )?/, '');

// headlineOf shortens a request to its keys and values. They come last in its line, where a row would cut them off.
function headlineOf(event) {
  if (event.kind !== 'send') return lineOf(event);
  const subject = event.writes?.map(w => `"${w.key}"` + (w.absent ? ' deleted' : `="${w.value ?? ''}"`)) ??
    event.keys?.map(key => `"${key}"`) ?? event.ranges?.map(([start, end]) => `["${start}", "${end}")`) ?? [];
  return [event.request, 's' + event.store, event.verb, ...subject].join(' ');
}

function eventRow(event) {
  const detail = [event.kind === 'send' && lineOf(event), event.detail].filter(Boolean).join('\n');
  const tone = ['fault', 'lost', 'unsent'].includes(event.kind) || (event.state ?? 'running') !== 'running' ? 'bad' :
    event.kind === 'cluster' ? 'change' : event.error ? 'warn' : '';
  return el('li', { className: tone }, el('details', {},
    el('summary', {}, el('time', {}, (event.at / 1e9).toFixed(3)), el('span', {}, marks[event.kind]),
      el('span', {}, headlineOf(event))),
    detail !== '' && el('pre', {}, detail)));
}

function showEvents() {
  const filter = byId('filter').value.toLowerCase(), routine = byId('routine').checked;
  const shown = log.events.filter(e => (routine || !isRoutine(e)) &&
    (filter === '' || `${e.line} ${headlineOf(e)}`.toLowerCase().includes(filter)));
  const rows = shown.slice(-maxRows).reverse().map(event => event.row ??= eventRow(event));
  if (rows.length === 0) {
    rows.push(el('li', { className: 'empty' }, filter ? 'No event matches.' : 'Requests and faults appear here, newest first.'));
  }
  // Rows that stay are not moved, so that the selection and the scroll position stay too.
  const list = byId('events'), keep = new Set(rows);
  for (const old of [...list.children]) if (!keep.has(old)) old.remove();
  let next = list.firstChild;
  for (const item of rows) {
    if (item === next) next = next.nextSibling;
    else list.insertBefore(item, next);
  }
}

function addEvents({ events, last, cleared }) {
  const restarted = last < log.last;
  const all = restarted ? [] : log.events.filter(e => e.seq > cleared).concat(listed(events));
  // An idle client's routine requests must not push the other events out.
  const latest = routine => all.filter(e => isRoutine(e) === routine).slice(-maxEvents / 2);
  log.events = latest(true).concat(latest(false)).sort((a, b) => a.seq - b.seq);
  log.last = restarted ? 0 : last;
  showEvents();
}

async function poll() {
  try {
    const before = actions, state = await call('state');
    if (before === actions) showState(state);
    if (!byId('pause').checked) addEvents(await call('events?after=' + log.last));
  } catch {
    Object.assign(byId('health'), { textContent: 'no connection', className: 'badge bad' });
  }
  setTimeout(poll, pollInterval);
}

// Each form has the name of its action, and its inputs have the names of the parameters.
for (const form of document.forms) {
  form.onsubmit = async event => {
    event.preventDefault();
    if (await act(form.id, Object.fromEntries(new FormData(form)))) form.reset();
  };
}
byId('heal').onclick = () => act('heal');
byId('reset').onclick = () => confirm('Delete all keys of the simulated cluster?') && act('reset');
byId('all-on').onclick = () => act('faults', { on: ['all'] });
byId('all-off').onclick = () => act('faults', { off: ['all'] });
byId('error').onclick = () => { byId('error').hidden = true; };
byId('filter').oninput = byId('routine').onchange = showEvents;
poll();
