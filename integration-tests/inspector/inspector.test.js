// The inspector of the real binary and of an example, in Chromium and Prometheus. Run by `.ci/full inspector`; SCREENSHOTS=DIR keeps screenshots.

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, test } from "node:test";
import { TIMEOUT_MS, broker, inspected, launchBrowser, producer, prometheus, until } from "./processes.js";

const ROWS = "#partitions tbody tr";
const MARKUP = `<img src=x onerror="document.title='injected'">\\</script>`;

const browser = await launchBrowser();
after(() => browser.close());

/** Opens a page. `faults` collects its exceptions, console errors and requests for anything but itself and the snapshot. */
async function open(t, url, prepare) {
  const page = await browser.newPage({ viewport: { width: 1360, height: 700 } });
  t.after(() => page.close());
  page.setDefaultTimeout(TIMEOUT_MS);
  const faults = [];
  const expected = [url, url.replace(/\/?$/, "/snapshot")];
  page.on("pageerror", (error) => faults.push(error));
  page.on("console", (message) => message.type() === "error" && faults.push(message.text()));
  page.on("request", (request) => expected.includes(request.url()) || faults.push(request.url()));
  await prepare?.(page);
  await page.goto(url);
  const sees = (selector, hasText) => page.locator(selector, { hasText }).first().waitFor();
  return { page, faults, sees };
}

async function screenshot(page, name) {
  if (process.env.SCREENSHOTS) await page.screenshot({ path: join(process.env.SCREENSHOTS, `${name}.png`), fullPage: true });
}

test("quickstart shows live traffic and each staged incident", async (t) => {
  const app = await inspected(t, "quickstart");
  const { page, faults, sees } = await open(t, `http://${app.address}/`);
  const query = await prometheus(t, app.address);
  await sees("#throughput strong", /^[1-9]/);
  await sees("#lag strong", /^[1-9]/);
  await sees("#brokers tr", /Connected\d+/);
  await sees("#memory dd", /[KM]iB/);
  await sees(ROWS, /refunds-0Paused/);
  await sees(ROWS, /refunds-1Open transaction/);
  await sees("#rebalances tr", "Revoked");
  await sees("#health", "Healthy");
  assert.ok(await page.isHidden("#processor"));
  await sees(ROWS, /refunds-2No leader/);
  await page.click("#freeze");
  assert.equal(await page.textContent("#health"), "Degraded");
  assert.match(await page.textContent(ROWS), /^refunds-2/);
  assert.ok(await page.$eval("#throughput polyline", (line) => line.points.length > 2));
  await screenshot(page, "light");
  await page.hover("#lag svg");
  await sees("#lag p", / at \d\d:/);
  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize({ width: 390, height: 800 });
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390);
  await screenshot(page, "phone");
  await query('rate(kafka_consumer_fetch_manager_metrics_records_consumed_total{topic="payments"}[1m]) > 0');
  assert.deepEqual(faults, []);

  await page.click("#freeze");
  assert.equal(await app.stop("SIGINT"), 0);
  await sees("#health", "Disconnected");
  await sees("main.stale");
});

test("a processor shows its work, a stuck record, an open breaker and a pause", async (t) => {
  const app = await inspected(t, "quickstart", "--processor");
  const { page, faults, sees } = await open(t, `http://${app.address}/`);
  const query = await prometheus(t, app.address);
  await sees("#counts div", /^Succeeded[1-9]/);
  await sees("#counts div", /^Handler time\d+ ms/);
  await sees("#counts div", /^Dead letters1/);
  await sees("#counts div", /^Retrying[1-9]/);
  await sees("#counts div", /^Waiting[1-9]/);
  assert.equal(await page.locator("#counts div", { hasText: "Transactions" }).count(), 0);
  await sees("#routes tr", /^payoutsBreaker open/);
  await sees("#routes tr", /^receiptsPaused/);
  await sees("#routes tr", /^paymentsRunning/);
  await sees("#blocking tr", /^payments-1Stuck.*account 4711/);
  await sees("#blocking tr", /^payouts-0Stuck.*<h1>Bad Gateway<\/h1>/);
  await page.click("#freeze");
  assert.equal(await page.textContent("#health"), "Degraded");
  assert.equal(await page.locator("main h1").count(), 0);
  await sees("#problems", "circuit breaker is open for the route payouts");
  await sees(ROWS, /receipts-0Paused/);
  await sees("#lag p", /^[1-9][\d,]{4,} offsets uncommitted/);
  await screenshot(page, "processor");
  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize({ width: 390, height: 800 });
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390);
  await screenshot(page, "processor-phone");
  await query('kafka_processor_metrics_breaker_open{route="payouts"} == 1');
  await query("histogram_quantile(0.5, rate(kafka_processor_metrics_handler_seconds_bucket[1m])) > 0");
  await query('kafka_consumer_fetch_manager_metrics_records_committed_lag{topic="receipts"} > 100');

  await page.click("#freeze");
  await sees("#health", "Healthy");
  await sees("#states", "Running");
  await page.locator("#blocking").waitFor({ state: "hidden" });
  assert.deepEqual(faults, []);
  assert.equal(await app.stop("SIGTERM"), 0);
});

test("an exactly-once processor shows its transactions, highlighted while they abort", async (t) => {
  const app = await inspected(t, "quickstart", "--processor");
  // No command runs transactions, so their counts are added to real snapshots.
  const transactions = { commits: 12_345, aborts: 7, fenced: 2, consecutive_aborts: 0 };
  const { page, faults, sees } = await open(t, `http://${app.address}/`, (page) =>
    page.route("**/snapshot", async (route) => {
      const response = await route.fetch();
      const json = await response.json();
      if (json.processor) json.processor.transactions = transactions;
      await route.fulfill({ response, json });
    }));
  await sees("#counts div:not(.wait)", /^Transactions12,3457 aborted, 2 fenced$/);
  Object.assign(transactions, { aborts: 1_010, consecutive_aborts: 3 });
  await sees("#counts div.wait", /^Transactions12,3451,010 aborted, 2 fenced$/);
  await screenshot(page, "transactions");
  await page.setViewportSize({ width: 390, height: 800 });
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390);
  await screenshot(page, "transactions-phone");
  assert.deepEqual(faults, []);
  await page.unrouteAll({ behavior: "ignoreErrors" });
});

test("10,000 partitions are paged, filtered, sorted and scraped, also in an outage", async (t) => {
  const cluster = await broker(t, "--nodes=3", "--topic=wide:10000");
  const app = await inspected(t, "consume", "-b", cluster.address, "-t", "wide");
  const { page, faults, sees } = await open(t, `http://${app.address}/`);
  const query = await prometheus(t, app.address);
  const firstName = () => page.textContent(`${ROWS} td`);
  await sees("#statuses button", "Caught up 10,000");
  assert.ok((await page.locator("*").count()) < 1000);
  await page.click("#next");
  assert.equal(await page.textContent("#range"), "26–50 of 10,000");
  assert.equal(await firstName(), "wide-25");
  await page.dblclick("[data-sort=name]");
  assert.equal(await firstName(), "wide-9999");
  await page.fill("#filter", "wide-777");
  assert.equal(await page.locator(ROWS).count(), 11);
  await page.fill("#filter", "");
  await page.click("#statuses [value=caught_up]");
  await query("count(kafka_consumer_fetch_manager_metrics_records_lag) == 10000");
  await query("kafka_consumer_ready == 1");

  await cluster.stop("SIGKILL");
  await sees("#health", "Not ready");
  await sees(ROWS, "No partition matches");
  await page.click("#statuses [value=broker_unavailable]");
  await sees("#lag p", "lower bound for 10,000 partitions");
  await page.emulateMedia({ colorScheme: "dark" });
  await screenshot(page, "outage");
  await query('count(kafka_consumer_partition_stalled{status="broker_unavailable"}) == 10000');
  await query("kafka_consumer_ready == 0 and kafka_consumer_live == 1");
  await query("sum(scrape_samples_scraped) == count({client_id!=''})");
  assert.deepEqual(faults, []);
});

test("names and messages are text, also under a path prefix", async (t) => {
  const cluster = await broker(t, "--topic=t:1");
  const app = await inspected(t, "consume", "-b", cluster.address, "-t", "t", "-g", MARKUP, "-X", `client.id=${MARKUP}`);
  const origin = `http://${app.address}`;
  const query = await prometheus(t, app.address);
  const snapshot = await until(async () => {
    const snapshot = await (await fetch(`${origin}/snapshot`)).json();
    return snapshot.partitions.length && snapshot;
  });
  // The test broker rejects such names, so they are added to a real snapshot.
  Object.assign(snapshot.partitions[0], { topic: MARKUP, detail: MARKUP });
  Object.assign(snapshot.brokers[0], { address: MARKUP, rack: MARKUP, error: MARKUP });
  snapshot.group.rebalances[0].partitions = [MARKUP];
  snapshot.health.problems = [{ severity: "degraded", message: MARKUP }];
  const record = { topic: MARKUP, partition: 0, offset: 1, age_ms: 1, is_stuck: true, has_failed: true, last_error: MARKUP };
  const hidden = Array(30).fill({ ...record, topic: "t", last_error: null });
  const counts = { in_flight: 0, waiting: 0, retrying: 0, held_bytes: 0, succeeded: 0, retries: 0, skipped: 0, dead_letters: 0, calls: 0 };
  snapshot.processor = { ...counts, routes: [{ name: MARKUP, running: 0, concurrency: 1 }], blocking: [record, ...hidden] };
  let reply = { json: snapshot };
  const { page, faults, sees } = await open(t, `${origin}/ops/kafka`, async (page) => {
    await page.route("**/ops/kafka", async (route) => route.fulfill({ response: await route.fetch({ url: origin }) }));
    await page.route("**/ops/kafka/snapshot", (route) => route.fulfill(reply));
  });
  await sees("#client", MARKUP);
  assert.equal((await page.innerText("body")).split(MARKUP).length - 1, 12);
  await sees("#blocking td", "show_handler_errors");
  await sees("#blocking td", "and 6 more");
  assert.equal(await page.locator("img").count(), 0);
  assert.equal((await query("kafka_consumer_live")).metric.client_id, MARKUP);
  assert.deepEqual(faults, []);

  reply = { status: 503, json: { status: "down", problems: [{ severity: "down", message: "closed" }] } };
  await sees("#health", "Down");
  reply = { status: 503, json: { status: "not_ready", problems: [{ severity: "not_ready", message: "not started" }] } };
  await sees("#health", "Not ready");
  reply = { status: 502, body: "Bad Gateway" };
  await sees("#problems", "HTTP status 502");
  reply = { json: snapshot };
  await sees("main:not(.stale)");
});

test("a producer shows its topics, brokers and failures, also with 1,000 topics and in an outage", async (t) => {
  const tenants = Array.from({ length: 998 }, (_, index) => `tenant-${index}`);
  const cluster = await broker(t, "--nodes=3", "--topic=orders:6", "--topic=receipts:1", ...tenants.map((name) => `--topic=${name}:1`));
  const app = await producer(t, cluster.address);
  const { page, faults, sees } = await open(t, `http://${app.address}/`);
  const query = await prometheus(t, app.address);
  const probe = async (name) => (await fetch(`http://${app.address}/health/${name}`)).status;
  await sees("#health", "Healthy");
  await sees("#nodes td", "connects at its first record");
  assert.equal(await page.title(), "Healthy · producer");

  // The broker rejects a batch of over 1 MiB.
  app.input.write(`receipts ${"x".repeat(2 << 20)}\n`);
  app.input.write(tenants.map((name) => `${name} hello\n`).join(""));
  const traffic = setInterval(() => app.input.write(`orders ${"x".repeat(200)}\n`.repeat(20)), 100);
  try {
    await sees("#throughput strong", /^[1-9]/);
    await sees("#range", "25 of 1,000");
    await sees("#counts div.bad", /^Failed10 may be in the log/);
    await sees("#topics tbody tr:nth-child(1)", /^receipts.*1$/);
    await sees("#topics tbody tr:nth-child(2)", /^orders[1-9]/);
    await sees("#nodes tbody tr:nth-child(3)", /^3.* ms/);
    assert.ok((await page.locator("*").count()) < 1000);
    await page.fill("#filter", "tenant-77");
    assert.equal(await page.locator("#topics tbody tr").count(), 11);
    await query("count(kafka_producer_topic_metrics_record_send_total) == 1000");
    await query('kafka_producer_topic_metrics_record_error_total{topic="receipts"} == 1');
    await query('rate(kafka_producer_topic_metrics_byte_total{topic="orders"}[1m]) > 0');
    await query('kafka_producer_node_metrics_request_latency_avg{node_id="node-3"} > 0');
    await query("sum(scrape_samples_scraped) == count({client_id='producer'})");
    await page.fill("#filter", "r");
    await screenshot(page, "producer");

    await cluster.stop("SIGKILL");
    await sees("#health", "Degraded");
    await sees("#problems", "records have been retried");
    await sees("#queued p", /^[1-9][\d,]* records · the oldest for \d+ s/);
    await query("kafka_producer_metrics_queued_records > 0 and kafka_producer_problems > 0 and kafka_producer_live == 1");
    assert.deepEqual([await probe("live"), await probe("ready")], [200, 200]);
  } finally {
    clearInterval(traffic);
  }
  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize({ width: 390, height: 800 });
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390);
  await screenshot(page, "producer-phone");
  assert.deepEqual(faults, []);

  // The producer closes at the end of its input, and waits for the queued records.
  app.input.end();
  await sees("#problems", "the producer is closing");
});
