// What surrounds the map: the summary, the requests by service with their charts, and the timeline.
"use strict";

const MapPanels = (() => {
  const {html, svg, classes, count, show} = MapDom;
  const CHART_S = 300;
  const CHART_MIN_S = 60;
  const SPARK_POINTS = 60;
  const SERVICES_MAX = 5;
  // Samples are a second apart. A longer pause is drawn as a gap.
  const GAP_S = 4;
  const SERVICES = new Map(Object.entries({
    dynamodb: "DynamoDB", monitoring: "CloudWatch", cloudtrail: "CloudTrail", cloudformation: "CloudFormation",
    secretsmanager: "Secrets", elasticache: "ElastiCache", elasticloadbalancing: "ELB", elasticbeanstalk: "Beanstalk",
    autoscaling: "Auto Scaling", "application-autoscaling": "App Scaling", inspector2: "Inspector", config: "Config",
  }));
  const KINDS = {
    Fault: ["fault", "Fault"], Undo: ["good", "Restore"], HostDown: ["bad", "Down"], HostUp: ["good", "Up"],
    ControlElection: ["info", "Election"], Election: ["info", "Election"], Split: ["info", "Split"],
    FailoverStarted: ["warn", "Failover"], FailoverFinished: ["good", "Failover"], StandbyLost: ["warn", "Standby"],
    StandbyInSync: ["good", "Standby"], AlarmFiring: ["bad", "Alarm"], AlarmCleared: ["good", "Alarm"],
  };
  const byId = id => document.getElementById(id);
  const serviceName = service => SERVICES.get(service) ?? service.toUpperCase();
  const significant = (value, digits) => Number(value.toPrecision(digits));

  function verdict({hosts, zones, resources}) {
    const unwell = tone => resources.filter(resource => resource.status?.[0] === tone);
    const down = hosts?.filter(host => host.down) ?? [];
    const deadZones = zones.filter(zone => down.length > 0 && hosts.every(host => host.zone !== zone || host.down));
    const others = down.filter(host => !deadZones.includes(host.zone));
    const parts = [
      deadZones.length > 0 && `${deadZones.join(" and ")} ${deadZones.length === 1 ? "is" : "are"} down`,
      others.length > 0 && (others.length === 1 ? `${others[0].name} is down` : `${others.length} hosts are down`),
      unwell("bad").some(resource => resource.kind === "control" && resource.status[1] === "no quorum") && "no quorum",
      unwell("bad").length > 0 && `${count(unwell("bad").length, "resource")} unavailable`,
      unwell("warn").length > 0 && `${count(unwell("warn").length, "resource")} with fewer copies`,
    ].filter(Boolean);
    if (parts.length) return [down.length || unwell("bad").length ? "bad" : "warn", parts.join(" · ")];
    return ["good", hosts ? `All ${hosts.length} hosts respond` : "Your resources are healthy"];
  }

  function summary(region, message, consolePath) {
    const [tone, text] = verdict(region);
    byId("map-summary").className = tone;
    show(byId("map-summary"), text);
    const alarms = region.resources.filter(resource => resource.kind === "alarm");
    const alarm = ({name, page}) => html(page ? "a" : "span", {href: page && `${consolePath}/alarm?name=${encodeURIComponent(page)}`}, name);
    const notice = (kind, label, ...content) => html("p", {class: kind}, html("b", {}, label), content.flat());
    show(byId("map-notices"),
      message && html("p", {class: "bad", role: "alert"}, html("b", {}, "Not done"), message),
      (region.api_faults ?? []).map(fault => notice("warn api", "API fault", `${fault.text} (${fault.source})`)),
      alarms.length > 0 && notice("bad alarms", "In alarm", alarms.slice(0, 5).map(alarm), alarms.length > 5 && `and ${alarms.length - 5} more`),
      region.has_controller === false && notice("controller", "No buttons",
        html("span", {}, "No fault controller is running. ", html("code", {}, "breakwater up"), " starts one, and for containers ",
          html("code", {}, "breakwater up --docker"), ".")));
  }

  const openRows = new Set();

  function timeline(rows) {
    const today = new Date().toISOString().slice(0, 10);
    // A zone's name must not break at its hyphen.
    const unbroken = text => text.split(/(\baz-[a-z]\b)/).map((part, at) => (at % 2 ? html("span", {class: "unbroken"}, part) : part));
    const row = ({at, kind, text, source, details, count: total}) => {
      const [[tone, label], time, key] = [KINDS[kind] ?? ["info", kind], new Date(at).toISOString(), `${at} ${kind}`];
      const more = total > details.length && html("li", {}, `and ${total - details.length} more`);
      return html("li", {class: tone, "data-kind": kind},
        html("time", {datetime: time, title: time}, time.startsWith(today) ? time.slice(11, 21) : time.slice(5, 16).replace("T", " ")),
        html("i", {role: "img", "aria-label": label, title: label}),
        html("div", {}, details.length === 0 ? html("span", {class: "what"}, unbroken(text))
          : html("details", {"data-key": key, open: openRows.has(key) && ""}, html("summary", {class: "what"}, unbroken(text)),
            html("ul", {}, details.map(detail => html("li", {}, detail)), more)),
        source !== "" && html("small", {title: source}, ` by ${source.replace(/^arn:.*[:/]/, "")}`)));
    };
    show(byId("map-timeline"), rows.length ? rows.map(row) : html("li", {class: "nothing"}, "Faults, elections, failovers, splits and alarms appear here."));
  }

  byId("map-timeline").addEventListener("toggle", ({target}) => openRows[target.open ? "add" : "delete"](target.dataset.key), true);

  // Each sample has a time and the rates by service, or null for a gap.
  const samples = [];
  const table = html("table");
  let charts = null;

  const values = (service, field, otherwise) => samples.map(({services}) => services && (services.get(service)?.[field] ?? otherwise));

  function sparkline(service) {
    const [requests, errors] = ["requests_per_s", "errors_per_s"].map(field => values(service, field, 0).slice(-SPARK_POINTS));
    const top = Math.max(...requests, 1);
    const right = Math.max(requests.length - 1, 1);
    const points = list => list.map((value, at) => `${at},${(18 - (16 * value) / top).toFixed(1)}`).join(" ");
    const area = (list, name) => svg("polygon", {class: name, points: `0,18 ${points(list)} ${right},18`});
    return svg("svg", {viewBox: `0 0 ${right} 19`, preserveAspectRatio: "none", "aria-hidden": "true"},
      area(requests, "area"), errors.some(Boolean) && area(errors, "errors"), svg("polyline", {points: points(requests)}));
  }

  function showTable(busiest) {
    const latest = samples.at(-1).services;
    const rate = value => Charts.format(value < 100 ? Math.round(value) : significant(value, 3), "Count");
    const row = service => {
      const {requests_per_s: requests = 0, errors_per_s: errors = 0, p99_ms: p99} = latest.get(service) ?? {};
      return html("tr", {"data-service": service}, html("th", {scope: "row"}, serviceName(service)), html("td", {class: "spark"}, sparkline(service)),
        html("td", {}, rate(requests)), html("td", {class: classes(errors > 0 && "bad")}, rate(errors)),
        html("td", {}, Charts.format(p99 && significant(p99, 2), "Milliseconds")));
    };
    show(table, html("thead", {}, html("tr", {}, html("td", {colspan: 2}), ["per s", "errors", "p99"].map(name => html("th", {scope: "col"}, name)))),
      html("tbody", {}, busiest.length ? busiest.map(row) : html("tr", {}, html("td", {colspan: 5, class: "nothing"}, "No requests since this page was opened."))));
  }

  function createCharts() {
    const create = (title, unit, field, otherwise) => {
      const card = byId("map-charts").appendChild(html("section", {class: "card"}));
      return {chart: Charts.create(card, {title, unit, height: 130}), field, otherwise};
    };
    byId("map-traffic").append(table);
    return [create("Requests", "Count/Second", "requests_per_s", 0), create("Errors", "Count/Second", "errors_per_s", 0),
      create("Latency, 99th percentile", "Milliseconds", "p99_ms", null)];
  }

  function traffic(sample, faults) {
    byId("map-traffic").hidden = byId("map-charts").hidden = !sample;
    const at = sample?.at / 1000;
    if (!sample?.services || at <= samples.at(-1)?.at) return;
    if (at - samples.at(-1)?.at > GAP_S) samples.push({at: at - 1, services: null});
    samples.push({at, services: new Map(sample.services.map(rates => [rates.service, rates]))});
    while (samples[0].at < at - CHART_S) samples.shift();
    const totals = new Map();
    for (const rates of samples.flatMap(({services}) => [...(services?.values() ?? [])])) {
      totals.set(rates.service, (totals.get(rates.service) ?? 0) + rates.requests_per_s);
    }
    const busiest = [...totals.keys()].sort((a, b) => totals.get(b) - totals.get(a));
    charts ??= createCharts();
    showTable(busiest.slice(0, SERVICES_MAX));
    const isCharted = service => busiest.indexOf(service) < SERVICES_MAX || values(service, "errors_per_s", 0).some(Boolean);
    const charted = [...totals.keys()].filter(isCharted);
    const axis = {from: Math.min(samples[0].at, at - CHART_MIN_S), to: at, times: samples.map(one => one.at), faults};
    for (const {chart, field, otherwise} of charts) {
      const series = service => ({label: serviceName(service), values: values(service, field, otherwise).map(value => value && significant(value, 3))});
      chart.update({...axis, series: charted.map(series)});
    }
  }

  return {summary, timeline, traffic};
})();
