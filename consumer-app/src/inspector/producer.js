// The page of a producer. It follows `page.js` in one module.

let topics = [];

const charts = [
  { section: "#throughput", key: "rate", note: (sample) => `records/s · ${bytes(sample.byteRate)}/s` },
  { section: "#queued", key: "queued", note: ({ queued, oldestMs }) => (queued ? `records · the oldest for ${duration(oldestMs)}` : "records") },
];

// Panels

const latency = (ms) => (ms == null ? "–" : ms < 1 ? "< 1 ms" : duration(ms));
const countCell = (count, tone) => cell("number", count ? badge(tone, number(count)) : "0");

function renderTotals(snapshot) {
  renderCounts([
    ["Written", number(snapshot.record_send_total), "acknowledged records"],
    ["Retried", number(snapshot.record_retry_total), "records sent again", snapshot.record_retry_total && "wait"],
    ["Failed", number(snapshot.record_error_total), `${number(snapshot.record_unknown_total)} may be in the log`, snapshot.record_error_total && "bad"],
    ["Batch size", bytes(snapshot.batch_size_avg), "mean, after compression"],
    ["Write time", latency(snapshot.batch_size_avg ? snapshot.request_latency_avg_ms : null), "mean of all Produce requests"],
  ]);
}

/** The topics with the most failures come first, and then those with the most records. */
function renderTopics() {
  const query = $("#filter").value.trim().toLowerCase();
  const matches = topics.filter(({ topic }) => topic.toLowerCase().includes(query));
  matches.sort((a, b) => b.record_error_total - a.record_error_total || b.record_send_total - a.record_send_total);
  const rows = matches.slice(0, PAGE_SIZE).map((topic) => [
    cell("wide name", topic.topic),
    cell("number", number(topic.rate)),
    cell("number", number(topic.record_send_total)),
    cell("number", bytes(topic.byte_total)),
    countCell(topic.record_retry_total, "wait"),
    countCell(topic.record_error_total, "bad"),
  ]);
  fillTable("#topics", rows, topics.length ? "No topic matches the filter" : "No record has had a result recently");
  $("#range").textContent = matches.length > PAGE_SIZE ? `${PAGE_SIZE} of ${number(matches.length)}, by failures and records` : "";
}

function renderNodes(nodes) {
  const rows = nodes.map((node) => [
    cell("wide name", node.id),
    cell("number", number(node.request_total)),
    cell("number", bytes(node.outgoing_byte_total)),
    cell("number", latency(node.request_latency_avg_ms)),
    cell("number", latency(node.request_latency_max_ms)),
    cell("number", node.produce_throttle_time_total_ms ? badge("wait", duration(node.produce_throttle_time_total_ms)) : "0"),
  ]);
  fillTable("#nodes", rows, "The producer connects at its first record");
}

// Refreshing

function record(snapshot, rate, last) {
  const written = new Map(topics.map(({ topic, record_send_total }) => [topic, record_send_total]));
  topics = snapshot.topics.map((topic) => ({ ...topic, rate: rate(topic.record_send_total, written.get(topic.topic)) }));
  return {
    queued: snapshot.queued_records,
    oldestMs: snapshot.oldest_record_age_ms,
    records: snapshot.record_send_total,
    bytes: snapshot.outgoing_byte_total,
    rate: rate(snapshot.record_send_total, last?.records),
    byteRate: rate(snapshot.outgoing_byte_total, last?.bytes),
  };
}

function render(snapshot) {
  const used = snapshot.buffer_total_bytes - snapshot.buffer_available_bytes;
  renderMemory(snapshot.buffer_total_bytes, used, [["active", "Queued records", used]]);
  renderTotals(snapshot);
  renderTopics();
  renderNodes(snapshot.nodes);
}

$("#filter").oninput = renderTopics;
start({ charts, record, render });
