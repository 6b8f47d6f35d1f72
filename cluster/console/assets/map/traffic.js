// The tables and charts of requests: those that load balancers serve, and those of AWS's APIs by service.
"use strict";

const MapTraffic = (() => {
  const {html, svg, classes, show} = MapDom;
  const CHART_S = 300;
  const CHART_MIN_S = 60;
  const SPARK_POINTS = 60;
  const ROWS_MAX = 5;
  // Samples are a second apart. A longer pause is drawn as a gap.
  const GAP_S = 4;
  const SERVICES = new Map(Object.entries({
    dynamodb: "DynamoDB", monitoring: "CloudWatch", cloudtrail: "CloudTrail", cloudformation: "CloudFormation",
    secretsmanager: "Secrets", elasticache: "ElastiCache", elasticloadbalancing: "ELB", elasticbeanstalk: "Beanstalk",
    autoscaling: "Auto Scaling", "application-autoscaling": "App Scaling", inspector2: "Inspector", config: "Config",
  }));
  const significant = (value, digits) => Number(value.toPrecision(digits));
  const rate = value => Charts.format(value < 100 ? Math.round(value) : significant(value, 3), "Count");
  const latency = value => Charts.format(value && significant(value, 2), "Milliseconds");

  // Returns the function that adds a sample: its time in milliseconds, its rates by key, and the faults to mark.
  function panel({card, container, attribute, latencyField, latencyHeading, titles}) {
    // Each sample has a time and the rates by key, or null for a gap.
    const samples = [];
    const labels = new Map();
    const table = html("table");
    let charts = null;

    const values = (key, field, otherwise) => samples.map(({rates}) => rates && (rates.get(key)?.[field] ?? otherwise));

    function sparkline(key) {
      const [requests, errors] = ["requests_per_s", "errors_per_s"].map(field => values(key, field, 0).slice(-SPARK_POINTS));
      const top = Math.max(...requests, ...errors, 1);
      const right = Math.max(requests.length - 1, 1);
      const points = list => list.map((value, at) => `${at},${(18 - (16 * value) / top).toFixed(1)}`).join(" ");
      const area = (list, name) => svg("polygon", {class: name, points: `0,18 ${points(list)} ${right},18`});
      return svg("svg", {viewBox: `0 0 ${right} 19`, preserveAspectRatio: "none", "aria-hidden": "true"},
        area(requests, "area"), errors.some(Boolean) && area(errors, "errors"), svg("polyline", {points: points(requests)}));
    }

    function showTable(busiest) {
      const row = key => {
        const {requests_per_s: requests = 0, errors_per_s: errors = 0, [latencyField]: ms} = samples.at(-1).rates.get(key) ?? {};
        return html("tr", {[attribute]: key}, html("th", {scope: "row", title: labels.get(key)}, labels.get(key)),
          html("td", {class: "spark"}, sparkline(key)), html("td", {}, rate(requests)),
          html("td", {class: classes(errors > 0 && "bad")}, rate(errors)), html("td", {}, latency(ms)));
      };
      const headings = ["per s", "errors", latencyHeading].map(name => html("th", {scope: "col"}, name));
      const nothing = html("tr", {}, html("td", {colspan: 5, class: "nothing"}, "No requests since this page was opened."));
      show(table, html("thead", {}, html("tr", {}, html("td", {colspan: 2}), headings)), html("tbody", {}, busiest.length ? busiest.map(row) : nothing));
    }

    function createCharts() {
      const create = (title, unit, field, otherwise) =>
        ({chart: Charts.create(container.appendChild(html("section", {class: "card"})), {title, unit, height: 130}), field, otherwise});
      card.append(table);
      return [create(titles[0], "Count/Second", "requests_per_s", 0), create(titles[1], "Count/Second", "errors_per_s", 0),
        create(titles[2], "Milliseconds", latencyField, null)];
    }

    return (isShown, atMs, rates, faults) => {
      card.hidden = container.hidden = !isShown;
      const at = atMs / 1000;
      if (!isShown || !rates || at <= samples.at(-1)?.at) return;
      if (at - samples.at(-1)?.at > GAP_S) samples.push({at: at - 1, rates: null});
      samples.push({at, rates});
      while (samples[0].at < at - CHART_S) samples.shift();
      const totals = new Map();
      labels.clear();
      for (const [key, one] of samples.flatMap(sample => [...(sample.rates ?? [])])) {
        totals.set(key, (totals.get(key) ?? 0) + one.requests_per_s);
        labels.set(key, one.label);
      }
      const busiest = [...totals.keys()].sort((a, b) => totals.get(b) - totals.get(a));
      charts ??= createCharts();
      showTable(busiest.slice(0, ROWS_MAX));
      const charted = [...totals.keys()].filter(key => busiest.indexOf(key) < ROWS_MAX || values(key, "errors_per_s", 0).some(Boolean));
      const axis = {from: Math.min(samples[0].at, at - CHART_MIN_S), to: at, times: samples.map(one => one.at), faults};
      for (const {chart, field, otherwise} of charts) {
        const series = key => ({label: labels.get(key), values: values(key, field, otherwise).map(value => value && significant(value, 3))});
        chart.update({...axis, series: charted.map(series)});
      }
    };
  }

  const byId = id => document.getElementById(id);
  const showServices = panel({
    card: byId("map-traffic"), container: byId("map-charts"), attribute: "data-service", latencyField: "p99_ms", latencyHeading: "p99",
    titles: ["Requests", "Errors", "Latency, 99th percentile"],
  });
  const showBalancers = panel({
    card: byId("map-application"), container: byId("map-application-charts"), attribute: "data-balancer", latencyField: "latency_ms",
    latencyHeading: "mean", titles: ["Requests of load balancers", "Errors of load balancers (5xx)", "Mean latency of targets"],
  });

  function update({traffic, balancers}, region, faults) {
    const label = service => SERVICES.get(service) ?? service.toUpperCase();
    const services = traffic?.services && new Map(traffic.services.map(one => [one.service, {...one, label: label(one.service)}]));
    const own = region.resources.filter(resource => resource.kind === "balancer");
    const rates = own.filter(({id}) => balancers?.rates[id]).map(({id, name}) => [id, {...balancers.rates[id], label: name}]);
    showBalancers(own.length > 0, balancers?.at, balancers?.at ? new Map(rates) : null, faults);
    showServices(Boolean(traffic), traffic?.at, services, faults);
  }

  return {update, rate, latency};
})();
