// The programs that the inspector's tests run against. All listen on free loopback ports.

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { chromium } from "playwright-core";

export const TIMEOUT_MS = 120_000;
const BINARY = resolve(process.env.CARGO_TARGET_DIR ?? "target", "debug/consumer-app");
const PRODUCER = resolve(BINARY, "../examples/produce_only");
const INSPECTOR = /inspector at http:\/\/(\S+)\//;

/** Returns the first truthy result of `probe`. */
export async function until(probe) {
  for (const deadline = Date.now() + TIMEOUT_MS; Date.now() < deadline; await sleep(200)) {
    const result = await probe();
    if (result) return result;
  }
  throw new Error(`timed out: ${probe}`);
}

/** Runs a program until the test ends. `pattern` captures its address from its output. */
async function start(test, program, args, pattern) {
  const child = spawn(program, args);
  const exit = once(child, "exit");
  const stop = async (signal) => {
    child.kill(signal);
    return (await exit)[0];
  };
  test.after(() => stop("SIGKILL"));
  let output = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (data) => (output += data));
  const address = await until(() => {
    if (child.exitCode !== null) throw new Error(`${program} exited: ${output}`);
    return output.match(pattern)?.[1];
  });
  return { address, stop, input: child.stdin };
}

export const broker = (test, ...args) => start(test, BINARY, ["broker", "--port=0", ...args], /listening on (\S+)\n/);
export const inspected = (test, ...args) => start(test, BINARY, [...args, "--inspect=0"], INSPECTOR);
/** The example that writes each line `TOPIC VALUE` of its `input`. */
export const producer = (test, brokers) => start(test, PRODUCER, [brokers, "127.0.0.1:0"], INSPECTOR);

/** Starts a Prometheus that scrapes `target`. Returns a function that waits for a query to match, and returns its first series. */
export async function prometheus(test, target) {
  const directory = mkdtempSync(join(tmpdir(), "prometheus-"));
  const job = { job_name: "consumer", scrape_interval: "10s", static_configs: [{ targets: [target] }] };
  writeFileSync(join(directory, "config.yml"), JSON.stringify({ scrape_configs: [job] }));
  const args = [`--config.file=${directory}/config.yml`, `--storage.tsdb.path=${directory}`, "--web.listen-address=127.0.0.1:0"];
  const { address } = await start(test, "prometheus", args, /"Listening on".* address=(\S+)\s/);
  test.after(() => rmSync(directory, { recursive: true }));
  return (query) => until(async () => {
    const response = await fetch(`http://${address}/api/v1/query?${new URLSearchParams({ query })}`);
    return response.ok && (await response.json()).data.result[0];
  });
}

export function launchBrowser() {
  return chromium.launch({
    executablePath: process.env.CHROMIUM ?? execFileSync("which", ["chromium"], { encoding: "utf8" }).trim(),
    args: ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"],
  });
}
