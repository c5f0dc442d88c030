// Values from the snapshot enter the document only as text nodes.

const REFRESH_MS = 1000;
const TIMEOUT_MS = 15_000;
const HISTORY_MS = 15 * 60_000;
const PAGE_SIZE = 25;
const BASE = location.origin + location.pathname.replace(/\/?$/, "/");

const HEALTH_TONES = { healthy: "good", degraded: "wait", not_ready: "bad", down: "bad" };
const CHANGE_TONES = { assigned: "good", revoked: "wait", lost: "bad" };
const URGENCY = { good: 0, active: 0, idle: 1, wait: 2, bad: 3 };
const STATUSES = {
  failing: { tone: "bad" },
  unauthorized: { tone: "bad" },
  broker_unavailable: { tone: "bad" },
  unknown_partition: { tone: "bad" },
  no_leader: { tone: "bad" },
  handler_stuck: { tone: "bad" },
  not_polling: { tone: "wait" },
  budget_full: { tone: "wait", reason: "buffer.memory has no room for a response" },
  throttled: { tone: "wait" },
  open_transaction: { tone: "wait" },
  handlers_busy: { tone: "wait", reason: "waiting for handlers to finish" },
  paused: { tone: "idle", reason: "paused by the application" },
  delayed: { tone: "idle" },
  starting: { tone: "idle", reason: "waiting for the position or the first response" },
  consuming: { tone: "active" },
  caught_up: { tone: "good" },
};

/** The log end of a partition that may not be fetched is as old as its last lookup, so its lag is a lower bound. */
function hasStaleLag({ status, lag }) {
  // A processor that keeps up behind a stuck record is still fetching.
  const isFetched = ["consuming", "caught_up", "open_transaction"].includes(status) || (status === "handler_stuck" && lag === 0);
  return !isFetched;
}

/** A processor reads past a stuck record, so only the lag of its commits shows the backlog. */
const backlogKey = (processor) => (processor ? "committed_lag" : "lag");

const view = { status: null, sort: "status", descending: true, page: 0, frozen: false };
let partitions = [];
let samples = [];

// Formatting

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });
const number = (value) => (value == null ? "–" : whole.format(value));
const counted = (count, noun) => `${number(count)} ${noun}${count === 1 ? "" : "s"}`;
const label = (name) => name[0].toUpperCase() + name.slice(1).replaceAll("_", " ");
const clock = (at) => new Date(at).toLocaleTimeString("en-GB");

function bytes(value) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, value)) / 10));
  return `${(value / 1024 ** power).toFixed(power ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

function duration(ms) {
  const units = [[86_400_000, "d"], [3_600_000, "h"], [60_000, "min"], [1000, "s"]];
  const [size, unit] = units.find(([size]) => ms >= 2 * size) ?? [1, "ms"];
  return `${Math.floor(ms / size)} ${unit}`;
}

// Elements

const $ = (selector) => document.querySelector(selector);
const badge = (tone, text) => element("span", `badge ${tone}`, text);
const cell = (className, ...children) => element("td", className, ...children);

function element(tag, className, ...children) {
  const node = Object.assign(document.createElement(tag), { className });
  node.append(...children);
  return node;
}

function shape(tag, attributes, text = "") {
  const node = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) node.setAttribute(name, value);
  node.append(text);
  return node;
}

/** Replaces only the children that differ, so that selected text survives a refresh. */
function update(parent, children) {
  children.forEach((child, index) => {
    const old = parent.children[index];
    if (!old) parent.append(child);
    else if (child.tagName === "TR") update(old, [...child.children]);
    else if (!old.isEqualNode(child)) old.replaceWith(child);
  });
  while (parent.children.length > children.length) parent.lastElementChild.remove();
}

function fillTable(section, rows, emptyText = "") {
  const empty = Object.assign(cell("empty", emptyText), { colSpan: $(`${section} thead tr`).cells.length });
  update($(`${section} tbody`), (rows.length ? rows : [[empty]]).map((cells) => element("tr", "", ...cells)));
}

function headline(section, value, note) {
  $(`${section} strong`).textContent = value;
  $(`${section} p span`).textContent = note;
}

// Charts

const charts = [
  { section: "#throughput", key: "rate", note: (sample) => `records/s · ${bytes(sample.byteRate)}/s` },
  { section: "#lag", key: "lag", note: lagNote },
];

function lagNote({ processor, stale }) {
  const unit = processor ? "offsets uncommitted" : "offsets";
  return stale ? `${unit} · lower bound for ${counted(stale, "partition")}` : unit;
}

function axisMaximum(value) {
  const magnitude = 10 ** Math.floor(Math.log10(value));
  return magnitude * [1, 2, 3, 4, 6, 8, 10].find((step) => step * magnitude >= value);
}

function renderChart({ section, key, note, pointer }) {
  const points = samples.filter((sample) => sample[key] != null);
  if (!points.length) return;
  const svg = $(`${section} svg`);
  const [left, right, top, bottom] = [38, svg.clientWidth - 4, 10, svg.clientHeight - 20];
  const end = samples.at(-1).at;
  const span = Math.max(30_000, end - samples[0].at);
  const maximum = axisMaximum(Math.max(10, ...points.map((sample) => sample[key])));
  const x = ({ at }) => right - ((end - at) / span) * (right - left);
  const y = (value) => bottom - (value / maximum) * (bottom - top);

  const axes = ["start", "middle", "end"].flatMap((anchor, index) => {
    const [value, at] = [(maximum * index) / 2, end - span + (span * index) / 2];
    return [
      shape("line", { x1: left, x2: right, y1: y(value), y2: y(value) }),
      shape("text", { x: left - 8, y: y(value) + 4, "text-anchor": "end" }, compact.format(value)),
      shape("text", { x: x({ at }), y: bottom + 17, "text-anchor": anchor }, clock(at)),
    ];
  });
  const line = points.map((sample) => `${x(sample)},${y(sample[key])}`).join(" ");
  const distance = (sample) => Math.abs(x(sample) - (pointer ?? right));
  const shown = points.reduce((a, b) => (distance(a) < distance(b) ? a : b));
  svg.replaceChildren(
    ...axes,
    shape("polygon", { points: `${x(points[0])},${bottom} ${line} ${x(points.at(-1))},${bottom}` }),
    shape("polyline", { points: line }),
    shape("circle", { cx: x(shown), cy: y(shown[key]), r: 3 }),
  );
  headline(section, number(shown[key]), note(shown) + (pointer == null ? "" : ` at ${clock(shown.at)}`));
}

// Panels

function renderHealth({ status, problems }) {
  $("#health").className = `badge ${HEALTH_TONES[status] ?? "bad"}`;
  // A screen reader announces every change of this element.
  if ($("#health").textContent !== label(status)) $("#health").textContent = label(status);
  document.title = `${label(status)} · ${$("#client").textContent}`;
  update($("#problems"), problems.map(({ severity, message }) => element("li", HEALTH_TONES[severity], message)));
}

function renderMemory({ limit, used, reserved, held }) {
  const parts = [
    ["active", "Buffered", Math.max(0, used - reserved - held)],
    ["wait", "Held by the application", held],
    ["accent", "Reserved for responses", reserved],
  ];
  headline("#memory", bytes(used), `of ${bytes(limit)}`);
  update($("#memory .meter"), parts.map(([tone, , size]) => {
    const segment = element("i", tone);
    segment.style.width = `${(100 * size) / limit}%`;
    return segment;
  }));
  parts.push(["idle", "Free", Math.max(0, limit - used)]);
  update($("#memory dl"), parts.flatMap(([tone, name, size]) => [element("dt", tone, name), element("dd", "", bytes(size))]));
}

function routeStates(routes) {
  const states = [
    routes.some((route) => route.is_breaker_open) && badge("bad", "Breaker open"),
    routes.some((route) => route.is_paused) && badge("wait", routes.every((route) => route.is_paused) ? "Paused" : "Partly paused"),
    routes.some((route) => route.next_due_seconds != null) && badge("idle", "Delayed"),
  ].filter(Boolean);
  return states.length ? states : [badge("good", "Running")];
}

function blockingRow({ topic, partition, offset, age_ms, is_stuck, has_failed, last_error }) {
  const absent = has_failed ? "Hidden, because it may quote the record; see Inspector::show_handler_errors" : "No call has failed";
  return [
    cell("name", `${topic}-${partition}`),
    cell("", is_stuck ? badge("bad", "Stuck") : badge("wait", "Retrying")),
    last_error == null ? cell("wide muted", absent) : cell("wide", element("code", "", last_error)),
    cell("number", number(offset)),
    cell("number", duration(age_ms)),
  ];
}

function renderProcessor(processor) {
  $("#processor").hidden = !processor;
  if (!processor) return;
  const { routes, blocking } = processor;
  const { successRate, callMs } = samples.at(-1);
  const sum = (key) => routes.reduce((total, route) => total + route[key], 0);
  const counts = [
    ["Running", number(processor.in_flight), `${number(sum("running"))} of ${counted(sum("concurrency"), "call")}`],
    ["Waiting", number(processor.waiting), `${bytes(processor.held_bytes)} unfinished`],
    ["Retrying", number(processor.retrying), processor.failing_keys ? `${counted(processor.failing_keys, "key")} in an outage` : `${number(processor.retries)} in total`, processor.retrying && "wait"],
    ["Succeeded", number(processor.succeeded), `${number(successRate)} per second`],
    ["Dead letters", number(processor.dead_letters), `${number(processor.skipped)} skipped`, processor.dead_letters && "bad"],
    ["Handler time", callMs == null ? "–" : callMs < 1 ? "< 1 ms" : duration(callMs), "mean of recent calls"],
  ];
  const dues = routes.map((route) => route.next_due_seconds).filter((seconds) => seconds != null);
  if (dues.length) counts.push(["Next due", duration(Math.min(...dues) * 1000), "until a delayed record starts"]);
  if (processor.transactions) {
    const { commits, aborts, fenced, consecutive_aborts } = processor.transactions;
    counts.push(["Transactions", number(commits), `${number(aborts)} aborted, ${number(fenced)} fenced`, consecutive_aborts && "wait"]);
  }
  update($("#states"), routeStates(routes));
  update($("#counts"), counts.map(([name, value, note, tone]) => element("div", tone || "", element("span", "muted", name), element("strong", "", value), element("small", "", note))));
  $("#routes").hidden = routes.every(({ name }) => !name);
  fillTable("#routes", routes.map((route) => [
    cell("name", route.name),
    cell("wide", ...routeStates([route]).flatMap((state) => [state, " "])),
    cell("number", `${number(route.running)} of ${number(route.concurrency)}`),
  ]));
  const rows = blocking.slice(0, PAGE_SIZE).map(blockingRow);
  if (blocking.length > PAGE_SIZE) rows.push([cell(""), cell(""), cell("wide muted", `and ${number(blocking.length - PAGE_SIZE)} more; see the JSON`), cell(""), cell("")]);
  $("#blocking").hidden = !rows.length;
  fillTable("#blocking", rows);
}

function sortKey(partition) {
  if (view.sort === "name") return partition.index;
  if (view.sort === "status") return URGENCY[STATUSES[partition.status].tone];
  return partition[view.sort] ?? -1;
}

function partitionRow(partition, barKey, maxLag) {
  const { tone, reason = "" } = STATUSES[partition.status];
  const bar = element("i", "bar");
  bar.style.setProperty("--share", `${(100 * partition[barKey]) / maxLag}%`);
  const lagCell = (key) => cell("number", partition[key] != null && hasStaleLag(partition) ? "≥ " : "", number(partition[key]), key === barKey ? bar : "");
  return [
    cell("name", partition.name),
    cell("", badge(tone, label(partition.status))),
    cell("wide muted", partition.detail ?? reason),
    ...["lag", "committed_lag"].map(lagCell),
    cell("number", partition.lag_seconds ? duration(1000 * partition.lag_seconds) : number(partition.lag_seconds)),
    ...["rate", "committed", "position", "fetch_position", "high_watermark"].map((key) => cell("number", number(partition[key]))),
    cell("number", bytes(partition.buffered_bytes)),
    cell("number", partition.broker ?? "–"),
  ];
}

function renderPartitions() {
  const query = $("#filter").value.trim().toLowerCase();
  const named = partitions.filter(({ name }) => name.toLowerCase().includes(query));
  for (const button of $("#statuses").children) {
    const count = named.filter(({ status }) => status === button.value).length;
    button.textContent = `${label(button.value)} ${number(count)}`;
    button.hidden = count === 0 && view.status !== button.value;
    button.ariaPressed = view.status === button.value;
  }
  const matches = named.filter(({ status }) => !view.status || status === view.status);
  matches.sort((a, b) => (sortKey(a) - sortKey(b)) * (view.descending ? -1 : 1));
  const lastPage = Math.max(0, Math.ceil(matches.length / PAGE_SIZE) - 1);
  view.page = Math.min(view.page, lastPage);
  const first = view.page * PAGE_SIZE;
  const barKey = backlogKey(samples.at(-1)?.processor);
  const maxLag = partitions.reduce((max, partition) => Math.max(max, partition[barKey]), 1);
  const rows = matches.slice(first, first + PAGE_SIZE).map((partition) => partitionRow(partition, barKey, maxLag));
  fillTable("#partitions", rows, partitions.length ? "No partition matches the filter" : "No partitions are assigned");
  $("#range").textContent = `${number(first + 1)}–${number(first + rows.length)} of ${number(matches.length)}`;
  $("#pager").hidden = lastPage === 0;
  $("#previous").disabled = view.page === 0;
  $("#next").disabled = view.page === lastPage;
}

function brokerState(broker) {
  if (broker.error) return [badge("bad", "Failing"), ` ${broker.error}`];
  if (broker.throttle_ms) return [badge("wait", "Throttled"), ` ${duration(broker.throttle_ms)}`];
  if (broker.is_session_refused) return [badge("wait", "Session cache full")];
  return [broker.connections ? badge("good", "Connected") : badge("idle", "Not connected")];
}

function renderBrokers(brokers) {
  const rows = brokers.map((broker) => [
    cell("name", broker.id),
    cell("", broker.address, element("span", "muted", broker.rack ? ` · ${broker.rack}` : "")),
    cell("wide muted", ...brokerState(broker)),
    cell("number", broker.session?.id ?? "–"),
    cell("number", number(broker.session?.epoch)),
    cell("number", number(broker.session?.partitions)),
  ]);
  fillTable("#brokers", rows, "No broker has responded yet");
}

function renderGroup(group) {
  const facts = [
    group ? `group ${group.id}` : "no group",
    group?.generation != null && `generation ${group.generation}`,
    group?.coordinator != null && `coordinator ${group.coordinator}`,
    group?.is_rebalancing && "rebalancing",
  ];
  $("#group").textContent = facts.filter(Boolean).join(" · ");
  $("#group").title = group?.member_id ?? "";
  const rows = (group?.rebalances ?? []).map(({ age_ms, kind, count, partitions: names }) => [
    cell("", `${duration(age_ms)} ago`),
    cell("", badge(count ? CHANGE_TONES[kind] : "idle", `${label(kind)} ${number(count)}`)),
    cell("wide muted", names.join(", ") || "none", count > names.length ? ` and ${number(count - names.length)} more` : ""),
  ]);
  fillTable("#rebalances", rows, "No rebalances");
}

// Refreshing

/** Derives rates from the previous snapshot. A value that went down (a seek, a restart) has no rate. */
function record(snapshot, at) {
  const last = samples.at(-1);
  const rate = (now, before) => (now != null && before != null && now >= before ? (1000 * (now - before)) / (at - last.at) : null);
  const positions = new Map(partitions.map(({ name, position }) => [name, position]));
  partitions = snapshot.partitions.map((partition, index) => {
    const name = `${partition.topic}-${partition.partition}`;
    return { ...partition, index, name, rate: rate(partition.position, positions.get(name)) };
  });
  samples = samples.filter((sample) => sample.at > at - HISTORY_MS);
  const { processor } = snapshot;
  const callRate = rate(processor?.calls, last?.processor?.calls);
  samples.push({
    at,
    lag: snapshot[backlogKey(processor)],
    processor: processor && { calls: processor.calls, time: processor.handler_time_ms, succeeded: processor.succeeded },
    successRate: rate(processor?.succeeded, last?.processor?.succeeded),
    callMs: callRate ? rate(processor.handler_time_ms, last.processor.time) / callRate : null,
    stale: partitions.filter(hasStaleLag).length,
    records: snapshot.records_consumed,
    bytes: snapshot.bytes_consumed,
    rate: rate(snapshot.records_consumed, last?.records),
    byteRate: rate(snapshot.bytes_consumed, last?.bytes),
  });
}

function render(snapshot) {
  $("#client").textContent = snapshot.client_id;
  $("#updated").textContent = `Updated ${clock(samples.at(-1).at)}`;
  charts.forEach(renderChart);
  renderMemory(snapshot.memory);
  renderProcessor(snapshot.processor);
  renderPartitions();
  renderBrokers(snapshot.brokers);
  renderGroup(snapshot.group);
}

/** Returns the health, and a snapshot unless the consumer has stopped or cannot be reached. */
async function load() {
  try {
    const response = await fetch(`${BASE}snapshot`, { signal: AbortSignal.timeout(TIMEOUT_MS) });
    const body = await response.json().catch(() => null);
    if (body?.health) return { snapshot: body, health: body.health };
    if (body?.problems) return { health: body };
    throw new Error(`unexpected response with HTTP status ${response.status}`);
  } catch (error) {
    const message = `Cannot load the snapshot (${error.message}). The data below is out of date; retrying.`;
    return { health: { status: "disconnected", problems: [{ severity: "down", message }] } };
  }
}

async function refresh() {
  const began = Date.now();
  const { snapshot, health } = view.frozen ? {} : await load();
  // A large snapshot is requested less often, which bounds the page's load on the consumer.
  setTimeout(refresh, Math.min(TIMEOUT_MS, Math.max(REFRESH_MS, 5 * (Date.now() - began))));
  if (view.frozen) return;
  if (snapshot) {
    record(snapshot, began);
    render(snapshot);
  }
  renderHealth(health);
  $("main").classList.toggle("stale", !snapshot);
}

// Controls

function show(change) {
  Object.assign(view, { page: 0 }, change);
  renderPartitions();
}

for (const [value, { tone }] of Object.entries(STATUSES)) {
  const onclick = () => show({ status: view.status === value ? null : value });
  $("#statuses").append(Object.assign(element("button", `badge ${tone}`), { value, onclick, hidden: true }));
}
for (const button of document.querySelectorAll("[data-sort]")) {
  button.onclick = () => {
    const { sort } = button.dataset;
    show({ sort, descending: sort === view.sort ? !view.descending : sort !== "name" });
    $("[aria-sort]").ariaSort = null;
    button.parentElement.ariaSort = view.descending ? "descending" : "ascending";
  };
}
for (const chart of charts) {
  const svg = $(`${chart.section} svg`);
  svg.onpointermove = (event) => renderChart(Object.assign(chart, { pointer: event.clientX - svg.getBoundingClientRect().left }));
  svg.onpointerleave = () => renderChart(Object.assign(chart, { pointer: null }));
}
for (const link of document.querySelectorAll("[data-route]")) link.href = BASE + link.dataset.route;
$("#filter").oninput = () => show({});
$("#previous").onclick = () => show({ page: view.page - 1 });
$("#next").onclick = () => show({ page: view.page + 1 });
$("#freeze").onclick = () => {
  view.frozen = !view.frozen;
  $("#freeze").ariaPressed = view.frozen;
};
addEventListener("resize", () => charts.forEach(renderChart));
refresh();
