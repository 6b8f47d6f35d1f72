// What surrounds the map: the summary, the notices and the timeline.
"use strict";

const MapPanels = (() => {
  const {html, count, show} = MapDom;
  const NAMES_MAX = 3;
  const KINDS = {
    Fault: ["fault", "Fault"], Undo: ["good", "Restore"], HostDown: ["bad", "Down"], HostUp: ["good", "Up"],
    ControlElection: ["info", "Election"], Election: ["info", "Election"], Split: ["info", "Split"],
    FailoverStarted: ["warn", "Failover"], FailoverFinished: ["good", "Failover"], StandbyLost: ["warn", "Standby"],
    StandbyInSync: ["good", "Standby"], AlarmFiring: ["bad", "Alarm"], AlarmCleared: ["good", "Alarm"],
    Rehearsal: ["info", "Rehearsal"], Delay: ["warn", "Delay"],
  };
  const byId = id => document.getElementById(id);

  function verdict({hosts, zones, resources, has_controller: knowsFaults}, failing) {
    const unwell = tone => resources.filter(resource => resource.status?.[0] === tone);
    const down = hosts?.filter(host => host.down) ?? [];
    const deadZones = zones.filter(zone => down.length > 0 && hosts.every(host => host.zone !== zone || host.down));
    const others = down.filter(host => !deadZones.includes(host.zone));
    const failingNames = resources.filter(resource => failing.includes(resource.id)).map(resource => resource.name);
    const parts = [
      failingNames.length === 1 && `${failingNames[0]} returns errors`,
      failingNames.length > 1 && `${failingNames.length} load balancers return errors`,
      deadZones.length > 0 && `${deadZones.join(" and ")} ${deadZones.length === 1 ? "is" : "are"} down`,
      others.length > 0 && (others.length === 1 ? `${others[0].name} is down` : `${others.length} hosts are down`),
      unwell("bad").some(resource => resource.kind === "control" && resource.status[1] === "no quorum") && "no quorum",
      unwell("bad").length > 0 && `${count(unwell("bad").length, "resource")} unavailable`,
      unwell("warn").length > 0 && `${count(unwell("warn").length, "resource")} with fewer copies`,
      knowsFaults && down.length > 0 && down.every(host => host.faults.length === 0) && "no fault was injected",
    ].filter(Boolean);
    if (parts.length) return [down.length || failingNames.length || unwell("bad").length ? "bad" : "warn", parts.join(" · ")];
    return ["good", hosts ? `All ${hosts.length} hosts respond` : "Your resources are healthy"];
  }

  function summary(region, message, {console: consolePath, failing}) {
    const [tone, text] = verdict(region, failing);
    byId("map-summary").className = tone;
    show(byId("map-summary"), text);
    const alarms = region.resources.filter(resource => resource.kind === "alarm");
    const alarm = ({name, page}) => html(page ? "a" : "span", {href: page && `${consolePath}/alarm?name=${encodeURIComponent(page)}`}, name);
    const notice = (kind, label, ...content) => html("p", {class: kind}, html("b", {}, label), content.flat());
    show(byId("map-notices"),
      message && html("p", {class: "bad", role: "alert"}, html("b", {}, "Not done"), message),
      region.rehearsals?.length > 0 && notice("rehearsal", "Rehearsal", region.rehearsals.slice(0, NAMES_MAX).map(text => html("span", {}, text)),
        region.rehearsals.length > NAMES_MAX && `and ${region.rehearsals.length - NAMES_MAX} more`),
      (region.scenarios ?? []).map(text => notice("warn scenario", "Scenario", text)),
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
    const row = ({at, kind, text, source, details, count: total, is_stall: isStall}) => {
      const [[tone, label], time, key] = [isStall ? ["stall", "Stall"] : KINDS[kind] ?? ["info", kind], new Date(at).toISOString(), `${at} ${kind}`];
      const more = total > details.length && html("li", {}, `and ${total - details.length} more`);
      return html("li", {class: tone, "data-kind": kind},
        html("time", {datetime: time, title: time}, time.startsWith(today) ? time.slice(11, 21) : time.slice(5, 16).replace("T", " ")),
        html("i", {role: "img", "aria-label": label, title: label}),
        html("div", {}, details.length === 0 ? html("span", {class: "what"}, unbroken(text))
          : html("details", {"data-key": key, open: openRows.has(key) && ""}, html("summary", {class: "what"}, unbroken(text)),
            html("ul", {}, details.map(detail => html("li", {}, detail)), more)),
        isStall && html("small", {}, " without an injected fault"),
        source !== "" && html("small", {title: source}, ` by ${source.replace(/^arn:.*[:/]/, "")}`)));
    };
    show(byId("map-timeline"), rows.length ? rows.map(row) : html("li", {class: "nothing"}, "Faults, elections, failovers, splits and alarms appear here."));
  }

  byId("map-timeline").addEventListener("toggle", ({target}) => openRows[target.open ? "add" : "delete"](target.dataset.key), true);

  return {summary, timeline};
})();
