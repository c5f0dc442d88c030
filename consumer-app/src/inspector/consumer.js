// The page of a consumer or a processor. It follows `page.js` in one module.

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

const view = { status: null, sort: "status", descending: true, page: 0 };
let partitions = [];

// Charts

const charts = [
  { section: "#throughput", key: "rate", note: (sample) => `records/s · ${bytes(sample.byteRate)}/s` },
  { section: "#lag", key: "lag", note: lagNote },
];

function lagNote({ processor, stale }) {
  const unit = processor ? "offsets uncommitted" : "offsets";
  return stale ? `${unit} · lower bound for ${counted(stale, "partition")}` : unit;
}

// Panels

function renderBudget({ limit, used, reserved, held }) {
  renderMemory(limit, used, [
    ["active", "Buffered", Math.max(0, used - reserved - held)],
    ["wait", "Held by the application", held],
    ["accent", "Reserved for responses", reserved],
  ]);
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
  renderCounts(counts);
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

function record(snapshot, rate, last) {
  const positions = new Map(partitions.map(({ name, position }) => [name, position]));
  partitions = snapshot.partitions.map((partition, index) => {
    const name = `${partition.topic}-${partition.partition}`;
    return { ...partition, index, name, rate: rate(partition.position, positions.get(name)) };
  });
  const { processor } = snapshot;
  const callRate = rate(processor?.calls, last?.processor?.calls);
  return {
    lag: snapshot[backlogKey(processor)],
    processor: processor && { calls: processor.calls, time: processor.handler_time_ms, succeeded: processor.succeeded },
    successRate: rate(processor?.succeeded, last?.processor?.succeeded),
    callMs: callRate ? rate(processor.handler_time_ms, last.processor.time) / callRate : null,
    stale: partitions.filter(hasStaleLag).length,
    records: snapshot.records_consumed,
    bytes: snapshot.bytes_consumed,
    rate: rate(snapshot.records_consumed, last?.records),
    byteRate: rate(snapshot.bytes_consumed, last?.bytes),
  };
}

function render(snapshot) {
  renderBudget(snapshot.memory);
  renderProcessor(snapshot.processor);
  renderPartitions();
  renderBrokers(snapshot.brokers);
  renderGroup(snapshot.group);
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
$("#filter").oninput = () => show({});
$("#previous").onclick = () => show({ page: view.page - 1 });
$("#next").onclick = () => show({ page: view.page + 1 });
start({ charts, record, render });
