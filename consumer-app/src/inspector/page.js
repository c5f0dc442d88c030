// What the pages of all clients share. The client's own script follows, and calls `start`.
// Values from the snapshot enter the document only as text nodes.

const REFRESH_MS = 1000;
const TIMEOUT_MS = 15_000;
const HISTORY_MS = 15 * 60_000;
const PAGE_SIZE = 25;
const BASE = location.origin + location.pathname.replace(/\/?$/, "/");

const HEALTH_TONES = { healthy: "good", degraded: "wait", not_ready: "bad", down: "bad" };

let samples = [];
let isFrozen = false;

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

/** `parts` has a tone, a name and a size for each part of the `used` bytes. */
function renderMemory(limit, used, parts) {
  headline("#memory", bytes(used), `of ${bytes(limit)}`);
  update($("#memory .meter"), parts.map(([tone, , size]) => {
    const segment = element("i", tone);
    segment.style.width = `${(100 * size) / limit}%`;
    return segment;
  }));
  const rows = [...parts, ["idle", "Free", Math.max(0, limit - used)]];
  update($("#memory dl"), rows.flatMap(([tone, name, size]) => [element("dt", tone, name), element("dd", "", bytes(size))]));
}

/** Each count has a name, a value, a note and perhaps a tone. */
function renderCounts(counts) {
  update($("#counts"), counts.map(([name, value, note, tone]) => element("div", tone || "", element("span", "muted", name), element("strong", "", value), element("small", "", note))));
}

// Refreshing

/** Returns a function for the rate since the last sample. A value that went down (a seek, a restart) has no rate. */
function ratesAt(at) {
  const last = samples.at(-1);
  return (now, before) => (now != null && before != null && now >= before ? (1000 * (now - before)) / (at - last.at) : null);
}

/** Returns the health, and a snapshot unless the client has stopped or cannot be reached. */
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

async function refresh(client) {
  const began = Date.now();
  const { snapshot, health } = isFrozen ? {} : await load();
  // A large snapshot is requested less often, which bounds the page's load on the client.
  setTimeout(refresh, Math.min(TIMEOUT_MS, Math.max(REFRESH_MS, 5 * (Date.now() - began))), client);
  if (isFrozen) return;
  if (snapshot) {
    const sample = { at: began, ...client.record(snapshot, ratesAt(began), samples.at(-1)) };
    samples = [...samples.filter(({ at }) => at > began - HISTORY_MS), sample];
    $("#client").textContent = snapshot.client_id;
    $("#updated").textContent = `Updated ${clock(began)}`;
    client.charts.forEach(renderChart);
    client.render(snapshot);
  }
  renderHealth(health);
  $("main").classList.toggle("stale", !snapshot);
}

/** `client` has its `charts`, a function to `record` a snapshot, which returns their next sample, and one to `render` it. */
function start(client) {
  for (const chart of client.charts) {
    const svg = $(`${chart.section} svg`);
    svg.onpointermove = (event) => renderChart(Object.assign(chart, { pointer: event.clientX - svg.getBoundingClientRect().left }));
    svg.onpointerleave = () => renderChart(Object.assign(chart, { pointer: null }));
  }
  for (const link of document.querySelectorAll("[data-route]")) link.href = BASE + link.dataset.route;
  $("#freeze").onclick = () => {
    isFrozen = !isFrozen;
    $("#freeze").ariaPressed = isFrozen;
  };
  addEventListener("resize", () => client.charts.forEach(renderChart));
  refresh(client);
}
