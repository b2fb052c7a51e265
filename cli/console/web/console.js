// The web console. All text from the cluster enters the page as text nodes, never as markup.

const POLL_MS = 2000;
const STALE_MS = 10_000; // older figures are dimmed
const HISTORY_MS = 300_000;
const WORKLOADS_SHOWN = 20;
const SERIES = {local: "Local cache", peer: "Peers", store: "Store"};
const SIZES = {half: "½×", current: "now", double: "2×", quadruple: "4×"};
const JOB_ACTIONS = {DELETE: "Delete snapshot", VERIFY: "Verify snapshot"};
const TONES = {
  good: ["READY", "LEADER", "FOLLOWER", "COMPLETE"],
  warn: ["PENDING", "SYNCING", "RUNNING", "DRAINING", "READ_ONLY", "PARTLY"],
  bad: ["FAILED", "UNREACHABLE", "DOWN"],
};

let overview = null;
let receivedAt = Date.now();
let failure = ""; // of the last request for the overview
let listing = {}; // {request: an AbortController while it loads, changes: changesOf() its dataset when it was asked for}
let samples = []; // {time, rates: Map of dataset name, or "" for all}

// location.hash to that of the page before it. The tab's storage keeps it through a reload.
const previousPage = {
  get: (hash) => sessionStorage.getItem(`previous ${hash}`),
  set: (hash, previous) => sessionStorage.setItem(`previous ${hash}`, previous),
};

// ---- elements and formats ----

const $ = (selector) => document.querySelector(selector);
const present = (children) => children.flat(Infinity).filter((child) => child || child === 0);

// These characters reorder the text around them, so that one file name looks like another.
const showBidiControls = (text) => text.replace(/[\u202a-\u202e\u2066-\u2069]/g, (c) => `\\u${c.charCodeAt(0).toString(16)}`);

// el("td.number", {title: "optional attributes"}, ...children)
function el(selector, ...children) {
  const [tag, ...classes] = selector.split(".");
  const isSvg = ["svg", "line", "polygon", "polyline"].includes(tag);
  const node = isSvg ? document.createElementNS($("svg").namespaceURI, tag) : document.createElement(tag);
  const {style, ...attributes} = children[0]?.constructor === Object ? children.shift() : {};
  node.classList.add(...classes);
  Object.assign(node.style, style);
  for (const [name, value] of Object.entries(attributes)) node.setAttribute(name, value);
  node.append(...present(children).map((child) => (typeof child === "string" ? showBidiControls(child) : child)));
  return node;
}

// Replaces only what differs, so that focus, selection and scroll positions survive an update.
function update(parent, ...content) {
  const fresh = [...el("div", content).childNodes];
  while (parent.childNodes.length > fresh.length) parent.lastChild.remove();
  fresh.forEach((node, i) => {
    const old = parent.childNodes[i];
    if (!old) parent.append(node);
    else if (old.isEqualNode(node)) return;
    else if (old.cloneNode().isEqualNode(node.cloneNode())) update(old, [...node.childNodes]);
    else old.replaceWith(node);
  });
}

function size(bytes) {
  if (bytes === undefined) return "–";
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), 5);
  const value = bytes / 1024 ** power;
  return `${value.toFixed(power && value < 100 ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB", "PiB"][power]}`;
}

function duration(ms) {
  const seconds = Math.max(Math.round(ms / 1000), 0);
  const [unit, name] = [[86400, "d"], [3600, "h"], [60, "min"]].find(([length]) => seconds >= 2 * length) ?? [1, "s"];
  return `${Math.floor(seconds / unit)} ${name}`;
}

const rate = (bytes) => (bytes === undefined ? "–" : `${size(bytes)}/s`);
const age = (time) => (time ? duration(overview.time_ms - time) : "–");
const date = (ms) => new Date(ms).toLocaleString([], {dateStyle: "medium", timeStyle: "short"});
const count = (n, noun) => `${n.toLocaleString("en")} ${noun}${n === 1 ? "" : "s"}`;
const share = (part, whole) => (whole ? Math.min(Math.floor(100 * part / whole), 100) : 100);
const sum = (items, value) => items.reduce((total, item) => total + value(item), 0);
const word = (name) => name[0] + name.slice(1).toLowerCase().replaceAll("_", " ");
const about = (item) => (item.estimated_bytes ? "≈ " : "");
// A program stores a file in a Cache volume after each miss.
const volumeHits = (e) => (e.stored ? `${Math.round(100 * e.opens / (e.opens + e.stored))}%` : undefined);
const hitRatio = (item) => (item.evictions ? volumeHits(item.evictions) : item.hit_percent >= 0 ? `${about(item)}${item.hit_percent}%` : null) ?? "–";
const byName = (items) => [...items].sort((a, b) => a.name.localeCompare(b.name, "en", {numeric: true}));

const badge = (state) => el(`span.badge.${Object.keys(TONES).find((t) => TONES[t].includes(state)) ?? "plain"}`, word(state));
const meter = (percent, label) => el("div.meter", el("span.track", el("i", {style: {width: `${percent}%`}})), label ?? `${percent}%`);
const tile = (title, value, detail) => el("div.tile", el("h2", title), el("strong", value), el("small", detail));
const card = (title, aside, ...body) => el("section", el("div.heading", el("h2", title), aside), body);
const empty = (text) => el("p.empty", text);

// columns: {title: item => cell}. A title that starts with # is a column of numbers.
function table(items, columns, heading = (title) => title) {
  const row = (tag, cell) => el("tr", Object.keys(columns).map((title) =>
    el(title[0] === "#" ? `${tag}.number` : tag, {"data-label": title.replace("#", "")}, cell(title))));
  return el("div.scroll", el("table",
    el("thead", row("th", (title) => heading(title.replace("#", "")))),
    el("tbody", items.map((item) => row("td", (title) => columns[title](item))))));
}

// ---- locations: paths are in hex, because a file name may be any bytes ----

const route = () => Object.fromEntries(new URLSearchParams(location.hash.slice(1)));
const address = (where) => `#${new URLSearchParams(where)}`;
const link = (where, ...content) => el("a", {href: address(where)}, content);
const datasetLink = (dataset) => dataset && link({dataset}, dataset);
const toHex = (text) => [...new TextEncoder().encode(text)].map((byte) => byte.toString(16).padStart(2, "0")).join("");
const fromHex = (hex) => new TextDecoder().decode(Uint8Array.from(hex.match(/../g) ?? [], (pair) => parseInt(pair, 16)));
const hexToQuery = (hex) => (hex.match(/[0-9a-f]{2}/g) ?? []).map((pair) => `%${pair}`).join("");

async function get(path, ...signals) {
  const signal = AbortSignal.any([AbortSignal.timeout(60_000), ...signals]);
  const response = await fetch(new URL(path, location.origin + location.pathname), {signal});
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

// ---- cards ----

function throughputCard(item) {
  if (overview.epoch === undefined) return null;
  const points = samples.map(({time, rates}) => ({time, ...rates.get(item.name ?? "")})).filter((p) => "read" in p);
  const legend = el("div.row", Object.entries(SERIES).map(([name, label]) =>
    el(`span.legend.${name}`, `${label} `, el("b", name === "local" && about(item), rate(item.rates?.[name])))));
  const span = Math.max(overview.time_ms - (points[0]?.time ?? Infinity), 30_000);
  const top = 2 ** Math.ceil(Math.log2(Math.max(2 ** 20, ...points.flatMap((p) => [p.local, p.peer, p.store]))));
  const x = (p) => 100 - 100 * (overview.time_ms - p.time) / span;
  // Nothing is known of a time without samples, so the curves break there.
  const runs = [];
  points.forEach((p, i) => (i > 0 && p.time - points[i - 1].time <= STALE_MS ? runs.at(-1).push(p) : runs.push([p])));
  const curve = (name) => runs.filter((run) => run.length > 1).map((run) => {
    const path = run.map((p) => `${x(p)},${100 - 100 * p[name] / top}`).join(" ");
    return [el(`polygon.${name}`, {points: `${x(run[0])},100 ${path} ${x(run.at(-1))},100`}), el(`polyline.${name}`, {points: path})];
  });
  return card("Throughput", legend, el("div.chart",
    el("div.axis.y", [top, top / 2, 0].map((value) => el("small", rate(value)))),
    el("svg", {viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": "Throughput over time"},
      [0, 25, 50, 75, 100].map((y) => el("line", {x1: 0, x2: 100, y1: y, y2: y})),
      Object.keys(SERIES).map(curve)),
    el("div.axis.x", [`${duration(span)} ago`, "now"].map((label) => el("small", label)))));
}

function sizingCard({sizing}) {
  if (overview.epoch === undefined) return null;
  const bar = ([name, label]) =>
    el(`div.${name}`, el("b", `${sizing[name]}%`), el("i", {style: {height: `${sizing[name] * 1.2}px`}}), el("small", label));
  return card("Hit ratio by cache size", el("span.badge", "Estimate"),
    sizing ? [el("div.bars", Object.entries(SIZES).map(bar)), el("p", sizing.advice)] : empty("No reads were sampled yet."));
}

function problemsCard(problems, aside) {
  return problems.length > 0 && card("Problems", aside, problems.map((p) => el("div.problem",
    el("div.row.muted", datasetLink(p.dataset), p.node && el("span", p.node), p.time_ms > 0 && el("span", `${age(p.time_ms)} ago`),
      p.retry_ms > 0 && el("span", p.retry_ms > overview.time_ms ? `next try in ${duration(p.retry_ms - overview.time_ms)}` : "next try is due"),
      p.similar && el("span.badge", `${p.similar} similar`)),
    el("p", el("bdi", p.message)), el("p.remedy", p.remedy))));
}

function jobsCard(jobs) {
  return jobs.length > 0 && card("Jobs", null, table([...jobs].sort((a, b) => b.time_ms - a.time_ms), {
    Job: (j) => `${JOB_ACTIONS[j.action] ?? word(j.kind)} ${j.id}`,
    Dataset: (j) => [datasetLink(j.dataset), j.path?.length > 1 && el("small", el("bdi", j.path))],
    Node: (j) => j.node,
    State: (j) => badge(j.state),
    Progress: (j) => j.bytes > 0 && meter(share(j.bytes_done, j.bytes), `${size(j.bytes_done)} of ${size(j.bytes)}`),
    "#Done": (j) => [j.action !== "DELETE" && count(j.files_done, "file"), j.files_failed > 0 && el("span.bad", `, ${j.files_failed} failed`)],
    "#Age": (j) => age(j.time_ms),
  }));
}

const lacksStore = (d) => d.mode === "Scratch" || d.mode === "Cache";

function evictionsCard(datasets) {
  const caches = datasets.filter((d) => d.evictions);
  return caches.length > 0 && card("Cache volumes", null, table(caches, {
    Dataset: (d) => datasetLink(d.name),
    "#Hit ratio": ({evictions: e}) => volumeHits(e) ?? "",
    "#Evicted": ({evictions: e}) => `${count(e.files, "file")} · ${size(e.bytes)}`,
    "#Unused when evicted": ({evictions: e}) => (e.files ? `${Math.round(e.age_ms / 1000)} s` : ""),
    "#Expired": (d) => d.evictions.expired,
    "#Lost": (d) => d.evictions.lost,
  }));
}

function uploadsCard(datasets) {
  const writable = datasets.filter((d) => d.uploads && !lacksStore(d));
  return writable.length > 0 && card("Pending uploads", null, table(writable, {
    Dataset: (d) => datasetLink(d.name),
    "#Not yet in the store": (d) => size(d.uploads.bytes),
    "#Changes": (d) => d.uploads.changes,
    "#Oldest": (d) => age(d.uploads.oldest_ms),
    "#Conflicts": (d) => d.uploads.conflicts,
    "#Staged": (d) => size(d.uploads.staged_bytes),
    "#Writing": (d) => rate(d.rates?.written),
  }));
}

function tagsCard({tags}) {
  const kinds = {KEPT: "Until it is deleted", AUTOMATIC: "Until pods stop using it", INVALID: "Invalid: the sources have changed"};
  return tags?.length > 0 && card("Tags", null, table(byName(tags), {
    Name: (t) => el("b", t.name),
    "#Version": (t) => String(t.version),
    "#Size": (t) => (t.bytes ? size(t.bytes) : "–"),
    "#Set": (t) => [date(t.created_ms), el("small", `${age(t.created_ms)} ago`)],
    Kept: (t) => kinds[t.state],
  }));
}

function storesCard(datasets) {
  const stored = datasets.filter((d) => d.sources?.length);
  const requests = (kind) => (d) => d.store_requests[kind].toLocaleString("en");
  return stored.length > 0 && card("Requests to the stores", null, table(byName(stored), {
    Dataset: (d) => [datasetLink(d.name), d.sources.map((source) => el("small", el("bdi", source)))],
    Mode: (d) => d.mode,
    "#Last sync": (d) => d.synced_ms ? `${age(d.synced_ms)} ago` : "–",
    "#GET": requests("get"),
    "#HEAD": requests("head"),
    "#List": requests("list"),
    "#Write": requests("write"),
    "#Delete": requests("delete"),
  }));
}

function gatewayCard(dataset) {
  const uses = (overview.gateway ?? []).filter((use) => !dataset || use.dataset === dataset);
  return uses.length > 0 && card("S3 gateway", null, table(byName(uses), {
    Dataset: (use) => (use.dataset.includes("/") ? datasetLink(use.dataset) : use.dataset || "–"),
    "Access key": (use) => use.key || "–",
    "#Requests": (use) => use.requests.toLocaleString("en"),
    "#Per second": (use) => use.rates?.requests ?? "–",
    "#Errors": (use) => (use.errors ? el("span.bad", use.errors.toLocaleString("en")) : 0),
    "#Latency": (use) => `${((use.latency_us ?? 0) / 1000).toFixed(1)} ms`,
    "#Sending": (use) => rate(use.rates?.sent),
    "#Receiving": (use) => rate(use.rates?.received),
  }));
}

function workloadsCard(dataset) {
  const now = (use) => (use.rates ? use.rates.store + use.rates.peer + use.rates.written : 0);
  const uses = (overview.workloads ?? []).filter((use) => !dataset || use.dataset === dataset)
    .sort((a, b) => now(b) - now(a) || b.store_bytes + b.written_bytes - a.store_bytes - a.written_bytes);
  const amount = (counter) => (use) => [size(use[`${counter}_bytes`]), el("small", rate(use.rates?.[counter]))];
  const isKnown = (name) => overview.datasets.some((d) => d.name === name);
  return uses.length > 0 && card("Workloads", uses.length > WORKLOADS_SHOWN && el("span.badge", `${WORKLOADS_SHOWN} busiest of ${uses.length}`),
    table(uses.slice(0, WORKLOADS_SHOWN), {
      Workload: (use) => [el("b", el("bdi", use.workload)), use.namespace && el("small", use.namespace)],
      Dataset: (use) => (isKnown(use.dataset) ? datasetLink(use.dataset) : use.dataset || "–"),
      "#From the store": amount("store"),
      "#Store requests": (use) => use.store_requests.toLocaleString("en"),
      "#From peers": amount("peer"),
      "#Written": amount("written"),
    }));
}

function trafficTiles(item, last) {
  return el("div.tiles",
    tile("Hit ratio", hitRatio(item), `of ${size(item.read_bytes ?? 0)} read`),
    tile("Saved from the store", about(item) + size(item.saved_bytes), `${size(item.store_bytes ?? 0)} fetched`),
    item.rates ? tile("Reading now", about(item) + rate(item.rates.read), `${rate(item.rates.store)} from the store`)
      : tile("Reading now", "–", "not measured"),
    last);
}

const cachedBytes = (d) => (lacksStore(d) ? d.uploads?.staged_bytes : d.space_bytes);
const cached = (d) => size(cachedBytes(d));
const quota = (d) => (d.quota_bytes ? ` · quota ${size(d.quota_bytes)}` : "");
const contents = (d) => (lacksStore(d) ? `${d.mode} files` : d.files === undefined ? "Listed on demand"
  : `${count(d.files, "file")} · ${size(d.bytes)} · v${d.version}`);

// ---- pages ----

function overviewPage() {
  const {total, datasets, nodes, jobs, problems} = overview;
  const tiers = nodes?.flatMap((n) => n.tiers);
  return [
    trafficTiles(total, nodes
      ? tile("Cache used", size(sum(tiers, (t) => t.used_bytes) + sum(nodes, (n) => n.staged_bytes ?? 0)),
        `of ${size(sum(tiers, (t) => t.bytes))} on ${count(nodes.length, "node")}`)
      : tile("Cache used", size(sum(datasets, (d) => cachedBytes(d) ?? 0)), `by ${count(datasets.length, "dataset")}`)),
    problemsCard(problems.slice(0, 2), problems.length > 2 && link({page: "activity"}, `Show all ${problems.length}`)),
    throughputCard(total),
    card("Datasets", null, datasets.length === 0 ? empty("There are no datasets that you may read.") : table(byName(datasets), {
      Name: (d) => [datasetLink(d.name), d.version > 0 && el("small", contents(d)), d.directories && el("small", "Only some directories")],
      State: (d) => badge(d.phase),
      Cached: (d) => (d.cached_percent === undefined ? cached(d) : meter(d.cached_percent)),
      "#Hit ratio": hitRatio,
      "#With 2× cache": (d) => (d.sizing ? `≈ +${Math.max(d.sizing.double - d.sizing.current, 0)} points` : "–"),
      "#Saved": (d) => about(d) + size(d.saved_bytes),
      "#Reading": (d) => rate(d.rates?.read),
      "#From the store": (d) => rate(d.rates?.store),
    })),
    workloadsCard(),
    uploadsCard(datasets.filter((d) => d.uploads?.changes || d.rates?.written)),
    gatewayCard(),
    jobsCard(jobs.filter((j) => j.state === "RUNNING")),
  ];
}

function datasetPage(name) {
  const d = overview.datasets.find((item) => item.name === name);
  if (!d) return empty("This dataset does not exist, or you may not read it.");
  if (d.directories) {
    return [el("h1.row", name, badge(d.phase)), card("Your directories", null, table(d.directories, {
      Name: (path) => link({dataset: name, path: path.split("/").filter(Boolean).map(toHex).join(".")}, el("bdi", path)),
    }))];
  }
  return [
    el("h1.row", name, badge(d.phase)),
    trafficTiles(d, tile("Cached", d.cached_percent === undefined ? cached(d) : `${d.cached_percent}%`, contents(d) + quota(d))),
    problemsCard(overview.problems.filter((p) => p.dataset === name)),
    el("div.split", throughputCard(d), sizingCard(d)),
    workloadsCard(name),
    uploadsCard([d]),
    evictionsCard([d]),
    gatewayCard(name),
    tagsCard(d),
    storesCard([d]),
    jobsCard(overview.jobs.filter((j) => j.dataset === name && j.state === "RUNNING")),
  ];
}

function clusterPage() {
  const tier = (t) => [
    meter(share(t.used_bytes, t.bytes), [`${size(t.used_bytes)} of ${size(t.bytes)}`, t.state !== "READY" && badge(t.state)]),
    el("small", `${t.name} · ${count(t.evicted, "eviction")}`)];
  return [
    card("Nodes", null, table(byName(overview.nodes), {
      Name: (n) => [el("b", n.name), n.version && el("small", `${n.version} · up ${age(n.started_ms)}`)],
      State: (n) => badge(n.state),
      Tiers: (n) => n.tiers.map(tier),
      "#Local cache": (n) => about(n) + rate(n.rates?.local),
      "#Peers": (n) => rate(n.rates?.peer),
      "#Store": (n) => rate(n.rates?.store),
    })),
    card("Masters", null, overview.masters.length === 0 ? empty("The masters do not answer.") : table(overview.masters, {
      Name: (m) => el("b", `Master ${m.id}`),
      State: (m) => badge(m.state),
      Address: (m) => m.address,
    })),
  ];
}

function activityPage() {
  return [
    problemsCard(overview.problems) || card("Problems", null, empty("No recent errors.")),
    jobsCard(overview.jobs) || card("Jobs", null, empty("No recent loads, evictions or syncs.")),
    uploadsCard(overview.datasets),
    evictionsCard(overview.datasets),
    storesCard(overview.datasets),
  ];
}

const directoryOf = ({path = ""}) => path.split(".").filter(Boolean);

function renderHealth() {
  const waited = Date.now() - receivedAt;
  const trouble = failure || (waited > STALE_MS && "Larder has not responded");
  const problems = overview?.problems.length;
  $("#banner").hidden = !trouble;
  update($("#banner"), trouble && `No current figures: ${trouble}. Retrying.${overview ? ` These are from ${duration(waited)} ago.` : ""}`);
  update($("#health"), trouble ? el("span.badge.bad", "Disconnected") : overview && link({page: "activity"},
    problems ? el("span.badge.bad", count(problems, "problem")) : el("span.badge.good", "No problems")));
}

function render() {
  renderHealth();
  if (!overview) return;
  const pages = new Map([["overview", overviewPage], ["cluster", clusterPage], ["activity", activityPage]]);
  if (!overview.nodes) pages.delete("cluster");
  const {page = "overview", dataset} = route();
  const path = directoryOf(route()).map(fromHex).join("/");
  document.title = showBidiControls(dataset ? `${dataset}${path && `:/${path}`} · Larder` : "Larder");
  update($("nav"), [...pages.keys()].map((name) =>
    el("a", {href: address({page: name}), "aria-current": name === page && !dataset && "page"}, word(name.toUpperCase()))));
  update($("#page"), dataset ? datasetPage(dataset) : (pages.get(page) ?? overviewPage)());
  update($("#footnote"), overview.note ?? "Totals count since each node started. ≈ marks an estimate: the kernel serves passthrough " +
    "reads by itself, so each such open counts as one full read. Other reads from the page cache are not counted.");
}

// ---- the file browser ----

function action(label, run) {
  const node = el("a", {href: location.hash}, label);
  node.onclick = (event) => {
    event.preventDefault();
    run();
  };
  return node;
}

// A listing may cost requests to the store, so it is repeated only when one of these figures has changed.
function changesOf(name) {
  const d = overview?.datasets.find((item) => item.name === name);
  return d && JSON.stringify([d.version, d.space_bytes, d.written_bytes, d.uploads?.changes, d.uploads?.bytes, d.uploads?.files,
    d.uploads?.staged_bytes]);
}

const lowerBound = (e) => (e.total.complete ? "" : "≥ ");

// The server sends a directory in pages by name, so the other orders apply within one page. Each has the largest first.
const FILE_ORDERS = new Map([["Size", (e) => (e.total ?? e).bytes ?? 0], ["Modified", (e) => e.time_ms ?? 0]]);

function fileTable(dataset, parts, entries) {
  const {sort, ...where} = route();
  const key = FILE_ORDERS.get(sort);
  const heading = (title) => (title === "Name" ? link(where, title)
    : FILE_ORDERS.has(title) ? link({...where, sort: title}, title, title === sort && " ↓") : title);
  const hasStore = !overview?.datasets.some((d) => d.name === dataset && lacksStore(d));
  const name = (e) => (e.type === "directory"
    ? link({dataset, path: [...parts, e.hex].join(".")}, el("bdi", e.name), "/")
    : [el("bdi", e.name), e.type === "symlink" && el("span.muted", " (link)")]);
  return entries.length === 0 ? empty("This directory is empty.") : table(key ? entries.toSorted((a, b) => key(b) - key(a)) : entries, {
    Name: name,
    "#Size": (e) => (e.total ? [lowerBound(e) + size(e.total.bytes), el("small", count(e.total.files, "file"))] : e.type === "file" && size(e.bytes)),
    Modified: (e) => e.time_ms > 0 && date(e.time_ms),
    Cached: (e) => (!hasStore ? "" : e.staged ? el("span.badge.warn", "Not in the store") : e.type === "file" ? meter(share(e.cached_bytes, e.bytes))
      : e.total && [meter(e.total.complete ? share(e.total.cached_bytes, e.total.bytes) : 0, lowerBound(e) + size(e.total.cached_bytes)),
        e.total.staged_bytes > 0 && el("small", `${size(e.total.staged_bytes)} not in the store`), e.total.error && el("small", e.total.error)]),
    "On nodes": (e) => [byName(e.nodes).map((n) => el("span.badge", `${n.name} · ${share(n.bytes, e.bytes)}%`)),
      e.node_count > e.nodes.length && el("span.badge", `+${e.node_count - e.nodes.length}`)],
  }, heading);
}

// Listing them costs requests to the store. So it happens only on request, and a reload of the page gets the server's last list.
async function showSnapshots(dataset, isForced) {
  const here = location.hash;
  const again = action("List again", () => showSnapshots(dataset, true));
  const show = (body, ...actions) => location.hash === here &&
    $("#files").replaceChildren(el("div.heading", el("h2", "Snapshots"), el("div.row", actions, link({dataset}, "Files"))), body);
  show(empty("Loading…"));
  try {
    const {snapshots = [], note, listed_ms} = await get(`api/snapshots?dataset=${encodeURIComponent(dataset)}${isForced ? "&refresh=1" : ""}`);
    const list = snapshots.length === 0 ? empty("There are no snapshots.") : table(snapshots.toSorted((a, b) => b.created_ns - a.created_ns), {
      Name: (s) => [el("b", s.name), !s.complete && el("small", s.error || "Unfinished")],
      Of: (s) => (s.claim ? `Claim ${s.claim}` : s.dataset && el("bdi", `${s.dataset}:/${s.path}`)),
      Taken: (s) => s.created_ns > 0 && date(s.created_ns / 1e6),
      Method: (s) => [s.method, s.expiry_days > 0 && el("small", `Versions may expire after ${count(s.expiry_days, "day")}`)],
      "#Size": (s) => [size(s.bytes), s.files !== undefined && el("small", count(s.files, "file"))],
    });
    show(el("div", list, note && empty(note)), el("span.muted", `As of ${date(listed_ms)}`), again);
  } catch (error) {
    show(empty(error.message), again);
  }
}

// Without @isRepeat, the old rows give way to "Loading…" at once.
async function showFiles(isRepeat) {
  const {dataset, path = "", after = "", totals = "", snapshots} = route();
  const here = location.hash;
  const files = $("#files");
  const focused = files.contains(document.activeElement) && document.activeElement.rel;
  listing.request?.abort();
  const mine = listing = {};
  const directories = overview?.datasets.find((d) => d.name === dataset)?.directories;
  files.hidden = !dataset || directories?.every((one) => !`${directoryOf({path}).map(fromHex).join("/")}/`.startsWith(one)) === true;
  if (files.hidden) return;
  if (snapshots) {
    await showSnapshots(dataset);
    return;
  }
  const parts = directoryOf({path});
  const crumbs = parts.map((part, i) => [" / ", link({dataset, path: parts.slice(0, i + 1).join(".")}, el("bdi", fromHex(part)))]);
  const form = el("form", el("input", {placeholder: "Go to path", "aria-label": "Go to path"}));
  form.onsubmit = (event) => {
    event.preventDefault();
    const typed = form.firstChild.value;
    location.hash = address({dataset, path: [...(typed[0] === "/" ? [] : parts), ...typed.split("/").map(toHex)].join(".")});
  };
  const page = (where) => ({dataset, path, ...where, ...(totals && {totals})});
  const show = (body, ...pager) => {
    if (listing !== mine) return;
    if (!isRepeat) files.replaceChildren();
    update(files, el("div.heading", el("h2", link({dataset}, "Files"), crumbs),
      el("div.row", el("div.row", pager), !directories && link({dataset, snapshots: 1}, "Snapshots"), form)), body);
    if (focused && !isRepeat) files.querySelector(`[rel=${focused}]`)?.focus({preventScroll: true});
  };
  const again = action("Refresh", () => showFiles(true));
  files.style.minHeight = after && `min(${files.offsetHeight}px, 100vh)`; // keeps the pager in place
  if (!isRepeat) show(empty("Loading…"));
  Object.assign(mine, {request: new AbortController(), dataset, follows: !totals, changes: changesOf(dataset)});
  try {
    const query = `dataset=${encodeURIComponent(dataset)}&path=${parts.map(hexToQuery).join("/")}&after=${hexToQuery(after)}`
      + (totals && "&totals=1");
    const {entries, more} = await get(`api/files?${query}`, mine.request.signal);
    const next = more && address(page({after: entries.at(-1).hex}));
    if (next) previousPage.set(next, here);
    const lacksTotals = !totals && entries.some((e) => e.type === "directory" && !e.total?.complete);
    show(fileTable(dataset, parts, entries), el("span.muted", `As of ${new Date().toLocaleTimeString()}`), again,
      lacksTotals && link({dataset, path, after, totals: 1}, "Add up directories"), after && link(page(), "First"),
      previousPage.get(here) && el("a", {href: previousPage.get(here), rel: "prev"}, "Previous"),
      next && el("a", {href: next, rel: "next"}, "Next"));
  } catch (error) {
    show(empty(error.message), again, after && link(page(), "First"));
  }
  mine.request = null;
}

// A link to a directory or to snapshots opens at that list.
function reveal() {
  const {path, after, snapshots} = route();
  const {top} = $("#files").getBoundingClientRect();
  if ((path || after || snapshots) && (top < 0 || top > innerHeight / 2)) $("#files").scrollIntoView();
}

// ---- polling ----

async function refresh() {
  try {
    overview = await get("api/overview");
  } catch (error) {
    failure = error.message;
    renderHealth();
    return;
  }
  [failure, receivedAt] = ["", Date.now()];
  samples = samples.filter(({time}) => time > overview.time_ms - HISTORY_MS && time < overview.time_ms);
  samples.push({time: overview.time_ms, rates: new Map([overview.total, ...overview.datasets].map((d) => [d.name ?? "", d.rates]))});
  render();
  // Totals are not added up again at each change, but they go with their dataset.
  const changes = changesOf(listing.dataset);
  if (!listing.request && listing.changes !== changes && (listing.follows || !changes)) showFiles(true);
}

function poll() {
  (document.hidden ? Promise.resolve() : refresh()).finally(() => setTimeout(poll, POLL_MS));
}

addEventListener("hashchange", () => {
  render();
  showFiles().then(reveal);
});
setInterval(renderHealth, 1000);
refresh().then(() => {
  setTimeout(poll, POLL_MS);
  showFiles().then(reveal);
});
