// Uses the console of a real `synod dev` in headless Chromium.

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { chromium } from "playwright-core";
import { Dev, stop } from "./dev.js";

/** @typedef {import("playwright-core").Page} Page */

/** Keep the browser off the network. */
const FLAGS = [
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];

const MARKUP = '<img src=x onerror="document.title=1"><script>document.title=1</script>';

const dev = new Dev();
/** @type {import("playwright-core").Browser | undefined} */
let browser;

before(async () => {
  browser = await chromium.launch({ executablePath: process.env["CHROMIUM"], args: FLAGS });
  await dev.start((directory) => ({
    sample: { partitions: 3, replicas: 3, backup: { destination: { url: `file://${directory}/backups` } } },
    empty: { partitions: 8, replicas: 1 },
  }));
});

after(async () => {
  await browser?.close();
  await dev.stop();
});

/**
 * A test with a tab of its own. It also fails after an exception in the page, a violation of the content security policy, or a
 * request to another origin.
 * @param {string} name
 * @param {(page: Page) => Promise<void>} body
 * @returns {void}
 */
function inTab(name, body) {
  test(name, async () => {
    assert.ok(browser);
    const page = await browser.newPage({ baseURL: dev.url });
    page.setDefaultTimeout(60_000);
    /** @type {string[]} */
    const problems = [];
    page.on("pageerror", (error) => problems.push(error.message));
    page.on(
      "console",
      (message) => /Content Security Policy|Trusted/.test(message.text()) && problems.push(message.text()),
    );
    page.on("request", (request) => request.url().startsWith(`${dev.url}/`) || problems.push(request.url()));
    try {
      await body(page);
    } finally {
      const directory = process.env["SYNOD_SCREENSHOTS"];
      if (directory)
        await page.screenshot({ path: join(directory, `${name.replace(/\W+/g, "-")}.png`), fullPage: true });
      await page.close();
    }
    assert.deepEqual(problems, []);
  });
}

/**
 * @param {Page} page
 * @param {string} kind
 * @param {string} name
 * @returns {Promise<unknown>}
 */
function open(page, kind, name) {
  return page.goto(`/#/default/sample/primitive?${new URLSearchParams({ kind, name }).toString()}`);
}

/**
 * Waits until a part of the page has a text.
 * @param {Page} page
 * @param {string} label The name of the part.
 * @param {string | RegExp} text
 * @returns {Promise<void>}
 */
function shows(page, label, text) {
  return page.getByLabel(label, { exact: true }).filter({ hasText: text }).waitFor();
}

/**
 * Waits until a figure has a value.
 * @param {Page} page
 * @param {string} label
 * @param {string} value
 * @returns {Promise<void>}
 */
function figure(page, label, value) {
  return page.locator(".facts > div", { hasText: new RegExp(`^${label}${value}$`) }).waitFor();
}

inTab("keyboard leads from the list to a partition", async (page) => {
  await page.goto("/");
  await figure(page, "Ready", "2");
  await page.keyboard.press("/");
  await page.keyboard.type("emp");
  await figure(page, "Ready", "1");
  for (const key of ["Tab", "Tab", "Enter"]) await page.keyboard.press(key);
  await shows(page, "Partitions", "Partition 0");
  for (const key of ["Tab", "Tab", "Tab", "Tab", "End", "ArrowLeft"]) await page.keyboard.press(key);
  await shows(page, "Partitions", "Partition 6");
  await page.waitForResponse(/api\/metrics/);
  assert.match((await page.locator(":focus").getAttribute("aria-label")) ?? "", /^Partition 6: serving/);
  await page.getByRole("link", { name: "Primitives" }).click();
  await page.getByText("No primitives yet").waitFor();
});

inTab("overview shows the leaders and the latency of writes", async (page) => {
  await page.goto("/#/default/sample");
  await figure(page, "Ready replicas", "9 / 9");
  assert.equal(await page.locator(".partition .leader").count(), 3);
  const latency = page.locator("figure", { hasText: /Commit latency.*median[\d.,]+ m?s/ });
  while (!(await latency.isVisible())) await dev.run("counter increment hits");
});

inTab("search has pages and follows changes", async (page) => {
  await dev.import(
    "map",
    "users",
    Array.from({ length: 60 }, (_, at) => ({ key: `user/${100 + at}`, value: "active" })),
  );
  await page.goto("/#/default/sample/primitives");
  await page.getByRole("link", { name: "users" }).click();
  await figure(page, "Entries", "60");
  await page.getByRole("link", { name: "Show all keys" }).click();
  await page.getByRole("button", { name: "Next" }).click();
  await shows(page, "Entries", /Versionuser\/125/);
  await page.getByLabel("Keys that start with").fill("user/15");
  await shows(page, "Entries", /Versionuser\/150/);
  assert.equal(await page.locator("tbody tr").count(), 10);
  await shows(page, "Live changes", "Live");
  await dev.run("map put users other ignored");
  await dev.run("map put users user/151 locked");
  await shows(page, "Live changes", /updated.*user\/151locked/);
  await shows(page, "Entries", "user/151locked");
  assert.equal(await page.locator(".changes li").count(), 1);
  await dev.import(
    "map",
    "users",
    Array.from({ length: 2000 }, (_, at) => ({ key: `user/15-${at}`, value: "" })),
  );
  await shows(page, "Live changes", "Too many changes");
});

inTab("markup and binary values are shown as text", async (page) => {
  await dev.run("map put", MARKUP, "a\u202e\u{e0041}", "1");
  await open(page, "map", MARKUP);
  await shows(page, "Live changes", "Live");
  await dev.run("map put", MARKUP, MARKUP, MARKUP);
  await shows(page, "Live changes", MARKUP + MARKUP);
  await page.getByRole("link", { name: MARKUP.slice(0, MARKUP.indexOf("/") + 1) }).click();
  await shows(page, "Entries", MARKUP + MARKUP);
  assert.equal(await page.locator("main img, main script").count(), 0);
  await page.getByRole("link", { name: "Top" }).click();
  await shows(page, "Entries", "a\\u{202e}\\u{e0041}");
  assert.equal(await page.locator("main img, main script").count(), 0);

  await dev.import("keyspace", "binary", [
    { keyBase64: "/wA=", valueBase64: Buffer.alloc(70_000, "\0PNG").toString("base64") },
  ]);
  await open(page, "keyspace", "binary");
  await page.getByRole("button", { name: "hex ff 00" }).click();
  await shows(page, "Key", /0010 {2}00 50 4e 47 .*·PNG.*The first 64 KiB of 68.4 KiB/s);
});

inTab("lock shows its holder and its waiter", async (page) => {
  await open(page, "lock", "deploy");
  await page.getByText("This lock does not exist").waitFor();
  const first = dev.background("lock run deploy --metadata first --session-timeout 10m -- sleep 600");
  await shows(page, "Holders", /Held for.*firstexclusive\d+[\d.]+ m?s/);
  dev.background("lock run deploy --metadata second --session-timeout 10m -- sleep 600");
  await shows(page, "Waiters", /Waiting for.*1secondexclusive[\d.]+ m?s/);
  await stop(first);
  await shows(page, "Holders", "secondexclusive");
  dev.background("lock run deploy --metadata third --session-timeout 10m -- sleep 600");
  await shows(page, "Waiters", "1third");
});

inTab("queue and stream show backlogs and dead letters", async (page) => {
  await dev.run("queue push jobs broken");
  await dev.run("queue run jobs --max-deliveries 1 --until-empty -- false");
  await dev.run("queue push jobs resize encode");
  await open(page, "queue", "jobs");
  await figure(page, "Ready", "2");
  await figure(page, "Failed", "1");
  await shows(page, "Ready", "No worker takes messages");
  await shows(page, "Dead letters", /broken.*rejected\d{4}-.* UTC/);

  await dev.run("stream publish orders orders.eu damaged");
  await dev.run("stream create-consumer orders billing --max-deliveries 1");
  await dev.run("stream run orders billing --until-empty -- false");
  await dev.run("stream publish orders orders.us book");
  await open(page, "stream", "orders");
  const cells = page.getByRole("row", { name: "billing" }).first().getByRole("cell");
  await cells.getByRole("button").click();
  await shows(page, "Dead letters", /orders.eudamaged1rejected\d{4}-.* UTC/);
  assert.match((await cells.allTextContents()).slice(1).join(), /^1,[\d.]+ m?s,0,0,2,1$/);
});

/**
 * Pushes a message to a queue without ready ones, receives it, and rejects it.
 * @param {string} queue
 * @param {string[]} push The arguments of `queue push`.
 * @param {string[]} nack The options of `queue nack`.
 * @returns {Promise<void>}
 */
async function pushAndReject(queue, push, nack) {
  await dev.run(`queue push ${queue}`, ...push);
  const [receipt = ""] = (await dev.run(`queue receive ${queue} --no-ack --visibility 1h`)).split(/\s/);
  await dev.run(`queue nack ${queue} ${receipt}`, ...nack);
}

inTab("jobs are listed in five states", async (page) => {
  await pushAndReject("mail", ["invoice", "--id=mail-1"], ["--never", "--error=no such mailbox"]);
  await pushAndReject("mail", ["receipt", "--id=mail-2"], ["--delay=3h", "--error=connection refused"]);
  await pushAndReject("mail", ["reminder", "--id=mail-3"], ["--delay=5h", "--later"]);
  await dev.run("queue push mail digest --id=mail-4");
  dev.background("queue run mail --worker-name mailer-0 --visibility 4h --grace 0s -- sleep 600");
  await open(page, "queue", "mail");
  await shows(page, "Running", /digestmail-4[\d.]+ m?s14 hmailer-0/);
  await dev.run("queue push mail welcome");
  await shows(page, "Ready", /welcome@.* m?s07 B0$/);
  await shows(page, "Delayed", /remindermail-3[\d.]+ m?s11 excused5 h/);
  await shows(page, "Retrying", /receiptmail-2[\d.]+ m?s13 h–connection refused/);
  await shows(page, "Dead letters", /invoicemail-1[\d.]+ m?s.*terminated.*no such mailbox/);
  for (const state of ["Ready", "Delayed", "Running", "Retrying", "Dead letters"]) await figure(page, state, "1");
  await figure(page, "Oldest ready", "[\\d.]+ m?s");
  assert.equal(await page.locator("tbody tr").count(), 5);
});

inTab("jobs have pages, and an assigned ID opens its job", async (page) => {
  await dev.run("queue push reports --delay 3h", ...Array.from({ length: 12 }, (_, at) => `report-${at}`));
  await open(page, "queue", "reports");
  await page.getByRole("button", { name: "Next" }).click();
  await page.getByText("Page 2").waitFor();
  assert.equal(await page.locator("tbody tr").count(), 2);
  await page.getByRole("row", { name: "report-11" }).getByRole("link").click();
  await shows(page, "Value", "report-11");
  await page.getByRole("link", { name: "All messages" }).click();
  await figure(page, "Delayed", "12");
});

inTab("job is found by its ID and shows its record", async (page) => {
  const push = ['{"order":17,"cents":4200}', "--id=order/17", "--header=tenant=acme"];
  await pushAndReject("payments", push, ["--delay=3h", "--error=cannot charge the card\ncaused by: timeout"]);
  await open(page, "queue", "payments");
  await page.getByLabel("Message ID").fill("order/1");
  await page.getByText("No message has this ID").waitFor();
  await page.getByLabel("Message ID").fill("order/17");
  await shows(page, "Message", /order\/17Stateretrying.*Pushed\d{4}-.*Last failurerejected\d{4}-/);
  await figure(page, "Ready in", "3 h");
  await shows(page, "Last error", /card\ncaused by: timeout/);
  await shows(page, "Value", '"order": 17');
  await shows(page, "Headers", "tenantacme");
  await shows(page, "Live changes", "Live");
  await dev.run("queue retry payments order/17");
  await shows(page, "Message", "Stateready");
});

inTab("job with markup stays text and fits a small screen", async (page) => {
  await page.setViewportSize({ width: 360, height: 700 });
  const id = `${MARKUP}&kind=map#%+\u202e${"i".repeat(150)}`;
  await pushAndReject(
    "marked",
    [MARKUP, `--id=${id}`, `--header=<img>=${MARKUP}`],
    ["--never", `--error=\u001b${MARKUP}`],
  );
  const check = async () => {
    assert.equal(await page.locator("main img, main script").count(), 0);
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360);
  };
  await open(page, "queue", "marked");
  await shows(page, "Dead letters", `\\u{1b}${MARKUP}`);
  await check();
  await page.getByRole("link", { name: MARKUP }).click();
  await shows(page, "Message", id.replace("\u202e", "\\u{202e}"));
  await shows(page, "Last error", `\\u{1b}${MARKUP}`);
  await shows(page, "Headers", `<img>${MARKUP}`);
  await check();
});

inTab("jobs of a consumer show their state, worker and error", async (page) => {
  for (const subject of ["eu", "us", "asia"]) await dev.run(`stream publish parcels parcels.${subject} box`);
  await dev.run("stream create-consumer parcels labels --max-pending 2");
  const [receipt = ""] = (await dev.run("stream fetch parcels labels --no-ack")).split(/\s/);
  await dev.run("stream nack parcels labels --delay=3h", "--error=out of paper", "--", receipt);
  await page.goto("/#/default/sample/primitive?kind=stream&name=parcels&consumer=lables");
  await page.getByLabel("Pending messages").locator(".problem").waitFor();
  dev.background("stream run parcels labels --worker-name printer-0 --grace 0s -- sleep 600");
  await shows(page, "Consumers", "2limit reached");
  await page.getByRole("row", { name: "labels" }).getByRole("link").click();
  await shows(page, "Pending messages", /2parcels.usrunning.*printer-0–1parcels.euretrying[\d.]+ m?s13 h–out of paper/);
});

inTab("stream starts at its end or at a time", async (page) => {
  await Promise.all(Array.from({ length: 26 }, () => dev.run("stream publish clicks home click")));
  await open(page, "stream", "clicks");
  await page.getByRole("link", { name: "Show the newest first" }).click();
  await shows(page, "Messages", /Time26home.*UTC25home/);
  await page.getByRole("button", { name: "Next" }).click();
  await shows(page, "Messages", /Time1homeclick[^h]*Page 2/);
  const past = new Date(Date.now() - 3_600_000).toISOString().slice(0, 19);
  const expected = {
    [`${past.replace("T", " ")} UTC`]: "Time26home",
    [`${past}-02:00`]: "No messages.",
    "2026-02-30": 'invalid parameter "since"',
    "15m": "Time26home",
  };
  for (const [since, text] of Object.entries(expected)) {
    await page.getByLabel("Since").fill(since);
    await shows(page, "Messages", text);
  }
});

inTab("jobs in another application get a hint", async (page) => {
  await dev.run("queue push -a shop letters one");
  await dev.run("queue push -a blog newsletters one");
  await open(page, "queue", "letters");
  await shows(page, "This queue does not exist", "another application: shopCheck");
  await page.getByRole("link", { name: "shop" }).click();
  await figure(page, "Ready", "1");
  await page.goBack();
  await page.getByRole("link", { name: "shop" }).waitFor();
});

inTab("list of primitives sorts by each number", async (page) => {
  await dev.run("queue push -a sorted backlog 1 2 3");
  await dev.run("queue push -a sorted failing 1");
  await dev.run("queue run -a sorted failing --max-deliveries 1 --until-empty -- false");
  await dev.run("value set -a sorted large", "v".repeat(50_000));
  for (const key of "abcde") await dev.run("map put -a sorted many", key, "v");
  await page.goto("/#/default/sample/primitives?application=sorted");
  const firsts = { Size: /^largevalue.*48.9 KiB/, Length: /^manymap.* B5$/, "Dead letters": /^failing.* B1010$/ };
  for (const [name, first] of Object.entries({ ...firsts, Backlog: /^backlogqueue.* B3300$/ })) {
    await page.getByRole("link", { name }).first().click();
    await page.locator("th[aria-sort]", { hasText: name }).waitFor();
    assert.match((await page.locator("tbody tr").first().textContent()) ?? "", first);
  }
});

inTab("load names the busiest application, primitive and client as text", async (page) => {
  await dev.run("value set large", "v".repeat(100_000), "--application=archive");
  await page.goto("/#/default/sample");
  await page.getByRole("link", { name: "Load" }).click();
  const entries = Array.from({ length: 500 }, (_, number) => ({ key: String(number), value: "v" }));
  const busiest = page.getByLabel("Primitives", { exact: true }).locator("tbody tr").first();
  while (!(await busiest.filter({ hasText: "flood" }).isVisible())) {
    await dev.import("map", "flood", entries);
    await dev.run("counter increment hits --application", MARKUP);
  }
  await shows(page, "Applications", "archive");
  await shows(page, "Applications", MARKUP.slice(0, 20));
  await shows(page, "Clients", "127.0.0.1");
  assert.equal(await page.locator("main img").count(), 0);
  await page.setViewportSize({ width: 360, height: 700 });
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360);
  await page.getByRole("link", { name: "archive" }).first().click();
  await page.getByRole("link", { name: "flood" }).waitFor({ state: "detached" });
  await shows(page, "Primitives", "large");
  await dev.run("primitive delete map flood");
  await dev.run("primitive delete value large --application=archive");
});

inTab("keys with slashes are folders", async (page) => {
  const keys = ["a/", "a/b/c", "a0", ...Array.from({ length: 900 }, (_, at) => `é${100 + (at % 30)}/${at}`), "😀"];
  for (const kind of ["map", "keyspace"]) {
    const entries = keys.map((key) => ({ key, value: "v" }));
    await dev.import(kind, `tree-${kind}`, entries);
    await open(page, kind, `tree-${kind}`);
    const names = page.locator("tbody td:first-child");
    const folders = Array.from({ length: 30 }, (_, at) => `é${100 + at}/`);
    await page.getByRole("link", { name: "é122/" }).waitFor();
    assert.deepEqual(await names.allTextContents(), ["a/", ...folders.slice(0, 23), "a0"]);
    await page.getByRole("button", { name: "Next" }).click();
    await page.getByText("Page 2").waitFor();
    assert.deepEqual(await names.allTextContents(), [...folders.slice(23), "😀"]);
    await page.getByRole("button", { name: "Previous" }).click();
    await page.getByRole("link", { name: "a/" }).click();
    await page.getByRole("link", { name: "a/b/" }).waitFor();
    assert.deepEqual(await names.allTextContents(), ["a/b/", "a/"]);
  }
});

inTab("keys and values show their TTL", async (page) => {
  await dev.run("value set expiring 1 --ttl 3h");
  await open(page, "value", "expiring");
  await figure(page, "Expires in", "3 h");
  await dev.run("map put tokens short 1 --ttl 5h");
  await dev.run("map put tokens", "é".repeat(2048), "1");
  await open(page, "map", "tokens");
  await shows(page, "Entries", /Expires inshort.*5 hé/);
});

inTab("JSON is formatted without a change of its tokens", async (page) => {
  await dev.run("value set settings", '{"id":9007199254740993,"a, b":["{\\"",1.10],"id":{ }}');
  await open(page, "value", "settings");
  const expected = '{\n  "id": 9007199254740993,\n  "a, b": [\n    "{\\"",\n    1.10\n  ],\n  "id": {}\n}';
  assert.equal(await page.locator("pre").textContent(), expected);
});

inTab("mistyped name is not shown as empty", async (page) => {
  await open(page, "map", "usres");
  await page.getByText("This map does not exist").waitFor();
  await shows(page, "Live changes", "Live");
  await dev.run("map put usres k v");
  await figure(page, "Entries", "1");
  await open(page, "map", "usrse");
  await page.getByRole("link", { name: "list of primitives" }).waitFor();
});

inTab("every other type shows its content", async (page) => {
  dev.background("election run scheduler --candidate worker-1 --session-timeout 10m -- sleep 600");
  dev.background("semaphore run uploads --limit 3 --session-timeout 10m -- sleep 600");
  /** @type {[string, string, string | undefined, string][]} */
  const cases = [
    ["counter", "stock", "set stock 9007199254740993", "9,007,199,254,740,993"],
    ["value", "motd", "set motd hello", "hello"],
    ["set", "online", "add online alice", "alice"],
    ["list", "steps", "append steps build", "build"],
    ["indexed-map", "releases", "append releases v1 stable", "stable"],
    ["objects", "files", "put files report groups.yaml", "report"],
    ["bloom", "seen", "add seen a b", "Items2"],
    ["hyperloglog", "visitors", "add visitors a b", "estimated2"],
    ["top-k", "searches", "add searches rust rust", "rust2"],
    ["t-digest", "latency", "add latency 10 500", "Maximum500"],
    ["election", "scheduler", undefined, "Leaderworker-1"],
    ["semaphore", "uploads", undefined, "Holders1"],
    ["hash", "profiles", "set profiles alice city=Oslo", "cityOslo"],
    ["multimap", "teams", "add teams alice bob", "bob"],
  ];
  for (const [kind, name, write, expected] of cases) {
    if (write) await dev.run(`${kind} ${write}`);
    await open(page, kind, name);
    await page.getByRole("heading", { name }).waitFor();
    if (kind === "hash" || kind === "multimap") await page.getByRole("button", { name: "alice" }).click();
    await page.locator(".region, dialog", { hasText: expected }).waitFor();
    await shows(page, "Live changes", "Live");
  }
});

inTab("invalid parameter is named", async (page) => {
  await page.goto("/#/Default/sample");
  await page.getByText('invalid parameter "namespace"').waitFor();
  await open(page, "constructor", "users");
  await page.getByText('invalid parameter "kind"').waitFor();
});

inTab("pages fit a small screen and follow the theme", async (page) => {
  await page.setViewportSize({ width: 360, height: 700 });
  await page.emulateMedia({ colorScheme: "dark" });
  await dev.run("map put long", "k".repeat(300), "v".repeat(300));
  for (const path of ["", "default/sample/primitive?kind=map&name=long", "default/empty", "default/sample"]) {
    await page.goto("about:blank");
    await page.goto(`/#/${path}`);
    await page.locator(".facts").waitFor();
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360, path);
  }
  const background = () => page.evaluate(() => getComputedStyle(document.documentElement).backgroundColor);
  const dark = await background();
  await page.getByRole("button", { name: "Theme: auto" }).click();
  assert.notEqual(await background(), dark);
  await page.getByRole("button", { name: "Theme: light" }).click();
  assert.equal(await background(), dark);
});

inTab("token is asked for and sent as a header", async (page) => {
  // `synod dev` needs no token. The Rust tests check which tokens the server accepts.
  await page.route("**/api/**", (route) =>
    route.request().headers()["authorization"] === "Bearer good"
      ? route.continue()
      : route.fulfill({ status: 401, json: { error: { code: "UNAUTHENTICATED", message: "no token" } } }),
  );
  await page.goto("/#/default/sample");
  await page.getByLabel("Token").fill("bad");
  await page.keyboard.press("Enter");
  await page.getByText("The token is invalid").waitFor();
  await page.getByLabel("Token").fill("good");
  await page.keyboard.press("Enter");
  await figure(page, "Ready replicas", "9 / 9");
  await page.getByRole("button", { name: "Sign out" }).click();
  await page.getByLabel("Token").waitFor();
  assert.equal(await page.evaluate(() => sessionStorage.length), 0);
});

inTab("overview shows the backup window", async (page) => {
  await page.goto("/#/default/sample");
  await shows(page, "Backup", /Restorable from\d{4}-.*Restorable until\d{4}-.*Last base.*ago.*VerificationSucceeded/);
  await shows(page, "Conditions", /BackedUp.*TrueCurrent/);
  await page.goto("/#/default/empty");
  await shows(page, "Backup", "No backup");
});

inTab("backup window shows its gap and a failed verification", async (page) => {
  /** @type {(day: number) => string} */
  const january = (day) => `2026-01-0${day}T00:00:00Z`;
  const backup = {
    restorableFrom: january(1),
    restorableUntil: january(8),
    gaps: [{ from: january(2), until: january(3) }],
    lastVerification: { time: january(7), succeeded: false, message: "wrong hash" },
  };
  await page.route("**/api/group?*", async (route) => {
    /** @type {unknown} */
    const real = await (await route.fetch()).json();
    const group = /** @type {{status: object}} */ (real);
    await route.fulfill({ json: { ...group, status: { ...group.status, backup } } });
  });
  await page.goto("/#/default/sample");
  await shows(page, "Backup", /window of 7 days.*from2026-01-01 00:00:00 UTC.*Gap2026-01-02.*Failed.*wrong hash/);
  await page.unrouteAll({ behavior: "wait" });
});

inTab("full state and full volume each have their remedy, and their partition is not green", async (page) => {
  const types = ["StatePressure", "StoragePressure"];
  const problems = types.map((condition) => ({ health: "warning", condition, reason: "Full" }));
  const members = [{ node: "node-0", role: "Leader", ready: true, message: "the state has reached the limit" }];
  await page.route("**/api/group?*", async (route) => {
    /** @type {unknown} */
    const real = await (await route.fetch()).json();
    const group = /** @type {{summary: object}} */ (real);
    const status = { partitions: [{ id: 0, phase: "Serving", members }] };
    await route.fulfill({ json: { summary: { ...group.summary, problems }, status } });
  });
  await page.goto("/#/default/sample");
  await shows(page, "Full", "spec.limits.stateBytes");
  await shows(page, "Full", "spec.storage.size");
  await page.locator(".partition.warning").waitFor();
  await page.unrouteAll({ behavior: "wait" });
});

inTab("group without a quorum shows the remedy and recovers", async (page) => {
  await page.goto("/#/default/sample");
  const nodes = ["node-1", "node-2"];
  try {
    for (const node of nodes) await dev.signal(node, "SIGSTOP");
    await shows(page, "NoQuorum", "start them again");
    await figure(page, "Partitions that serve", "0 / 3");
    await page.locator(".partition .down").nth(5).waitFor();
  } finally {
    for (const node of nodes) await dev.signal(node, "SIGCONT");
  }
  await figure(page, "Ready replicas", "9 / 9");
});
