//! ElastiCache and DAX caches, with their nodes and hit rates.

use super::charts::{self, MetricChart, Subject};
use super::*;
use layout::{button, or_dash, part, scrolled};

const SECTION: &str = "caches";
const EVENTS_MINUTES: i64 = 24 * 60;

/// A Redis replication group or a standalone cluster, whose descriptions have different shapes.
struct Cache<'a> {
    description: &'a Value,
    is_group: bool,
}

impl Cache<'_> {
    fn name(&self) -> &str {
        text(self.description, if self.is_group { "ReplicationGroupId" } else { "CacheClusterId" })
    }

    fn state(&self) -> &str {
        text(self.description, if self.is_group { "Status" } else { "CacheClusterStatus" })
    }

    fn endpoint(&self) -> String {
        match self.is_group {
            // Memcached clusters and groups in cluster mode have a configuration endpoint.
            _ if self.description["ConfigurationEndpoint"].is_object() => {
                endpoint(&self.description["ConfigurationEndpoint"])
            }
            true => endpoint(&self.description["NodeGroups"][0]["PrimaryEndpoint"]),
            false => endpoint(&self.description["CacheNodes"][0]["Endpoint"]),
        }
    }

    /// Returns each shard with its slots. Empty unless cluster mode is on.
    fn shards(&self) -> Vec<(&str, &str)> {
        let groups = list(self.description, "NodeGroups").iter().filter(|group| group["Slots"].is_string());
        groups.map(|group| (text(group, "NodeGroupId"), text(group, "Slots"))).collect()
    }

    /// Returns the name, zone and role of each node.
    fn members(&self) -> Vec<(String, &str, &str)> {
        if self.is_group {
            let members = list(self.description, "NodeGroups").iter().flat_map(|group| list(group, "NodeGroupMembers"));
            let member = |one: &'_ Value| text(one, "CacheClusterId").to_owned();
            return members
                .map(|m| (member(m), text(m, "PreferredAvailabilityZone"), text(m, "CurrentRole")))
                .collect();
        }
        let nodes = list(self.description, "CacheNodes").iter();
        nodes.map(|n| (text(n, "CacheNodeId").to_owned(), text(n, "CustomerAvailabilityZone"), "")).collect()
    }

    /// Returns the cluster ids under which the cache's metrics are published.
    fn metric_cluster_ids(&self) -> Vec<String> {
        match self.is_group {
            true => self.members().into_iter().map(|(name, ..)| name).collect(),
            false => vec![self.name().to_owned()],
        }
    }
}

pub async fn show_all(visitor: &Visitor<'_>) -> Reply {
    let (groups, clusters, dax) = futures::join!(
        visitor.call("elasticache", "DescribeReplicationGroups", json!({})),
        visitor.call(
            "elasticache",
            "DescribeCacheClusters",
            json!({"ShowCacheNodeInfo": true, "ShowCacheClustersNotInReplicationGroups": true})
        ),
        visitor.call("dax", "DescribeClusters", json!({}))
    );
    let caches = groups.and_then(|groups| {
        let clusters = clusters?;
        let groups = list(&groups, "ReplicationGroups").iter().map(|description| Cache { description, is_group: true });
        let clusters = list(&clusters, "CacheClusters").iter().map(|description| Cache { description, is_group: false });
        let all: Vec<Cache<'_>> = groups.chain(clusters).collect();
        let rows = html! {
            table #caches {
                thead { tr { th scope="col" { "Cache" } th scope="col" { "State" } th scope="col" { "Endpoint" } th scope="col" { "Nodes" } } }
                tbody {
                    @for one in &all {
                        tr {
                            td.name { (layout::link("cache", "name", one.name())) }
                            td { (one.state()) } td { (or_dash(&one.endpoint())) } td { (one.members().len()) }
                        }
                    }
                }
            }
        };
        Ok(html! { @if all.is_empty() { p.faint { "There are no caches." } } @else { (scrolled("Caches", &rows)) } })
    });
    let dax = dax.map(|response| {
        let all = list(&response, "Clusters");
        let rows = html! {
            table #dax {
                thead { tr { th scope="col" { "Cluster" } th scope="col" { "State" } th scope="col" { "Endpoint" } th scope="col" { "Nodes" } } }
                tbody {
                    @for one in all {
                        tr {
                            td.name { (layout::link("dax", "name", text(one, "ClusterName"))) }
                            td { (text(one, "Status")) } td { (text(&one["ClusterDiscoveryEndpoint"], "URL")) } td { (one["TotalNodes"]) }
                        }
                    }
                }
            }
        };
        html! { @if all.is_empty() { p.faint { "There are no DAX clusters." } } @else { (scrolled("DAX clusters", &rows)) } }
    });
    page(visitor, "Caches", SECTION, &html! { (part("ElastiCache", caches)) (part("DAX", dax)) })
}

/// Builds the queries for a hit rate. `value` names one of the subject's resources.
fn rate(n: usize, label: &str, (subject, value): (&Subject<'_>, &str), (hits, misses): (&str, &str)) -> [Value; 3] {
    let counted = |id: String, metric: &str| json!({"Id": id, "ReturnData": false, "MetricStat": subject.metric_stat(value, metric, "Sum")});
    // DAX doesn't report zeros.
    let expression = format!("100 * FILL(h{n}, 0) / (FILL(h{n}, 0) + FILL(m{n}, 0))");
    let rate = json!({"Id": format!("r{n}"), "Label": label, "Expression": expression});
    [counted(format!("h{n}"), hits), counted(format!("m{n}"), misses), rate]
}

fn hit_rate(queries: Vec<Value>) -> MetricChart {
    MetricChart { title: "Hit rate".to_owned(), queries, unit: Some("Percent"), ..MetricChart::default() }
}

fn cache_metrics(visitor: &Visitor<'_>, members: &[String]) -> Markup {
    let values: Vec<&str> = members.iter().map(String::as_str).collect();
    let nodes = Subject { namespace: "AWS/ElastiCache", dimension: "CacheClusterId", values: &values };
    let rates = values.iter().enumerate().flat_map(|(n, id)| rate(n, id, (&nodes, id), ("CacheHits", "CacheMisses")));
    let all = [
        hit_rate(rates.collect()),
        nodes.chart("Engine CPU utilization", "Percent", "Average", &["EngineCPUUtilization"]),
        nodes.chart("Memory in use", "Bytes", "Average", &["BytesUsedForCache"]),
        nodes.chart("Connections", "Count", "Average", &["CurrConnections"]),
    ];
    charts::card(visitor, &all)
}

fn dax_metrics(visitor: &Visitor<'_>, name: &str) -> Markup {
    let cluster = Subject { namespace: "AWS/DAX", dimension: "ClusterId", values: &[name] };
    let (items, queries) = (("ItemCacheHits", "ItemCacheMisses"), ("QueryCacheHits", "QueryCacheMisses"));
    let rates = [rate(0, "Items", (&cluster, name), items), rate(1, "Queries", (&cluster, name), queries)];
    let reads = cluster.chart("Reads", "Count", "Sum", &[items.0, items.1, queries.0, queries.1]);
    charts::card(visitor, &[hit_rate(rates.concat()), reads])
}

pub async fn show(visitor: &Visitor<'_>) -> Reply {
    let name = visitor.asked.query.get("name").unwrap_or_default();
    let events = json!({"SourceIdentifier": name, "Duration": EVENTS_MINUTES});
    let (group, events) = futures::join!(
        visitor.call("elasticache", "DescribeReplicationGroups", json!({"ReplicationGroupId": name})),
        visitor.call("elasticache", "DescribeEvents", events)
    );
    let (response, is_group) = match group {
        Ok(response) => (response, true),
        Err(e) if e.status == 404 => {
            let request = json!({"CacheClusterId": name, "ShowCacheNodeInfo": true});
            match visitor.call("elasticache", "DescribeCacheClusters", request).await {
                Ok(response) => (response, false),
                Err(e) => return failed(visitor, name, SECTION, &e),
            }
        }
        Err(e) => return failed(visitor, name, SECTION, &e),
    };
    let member = if is_group { "ReplicationGroups" } else { "CacheClusters" };
    let cache = Cache { description: &response[member][0], is_group };
    let shards = cache.shards();
    let content = html! {
        section.card {
            dl {
                dt { "State" } dd #state { (cache.state()) }
                dt { "Endpoint" } dd { (or_dash(&cache.endpoint())) }
                @if is_group && shards.is_empty() { dt { "Readers" } dd { (or_dash(&endpoint(&cache.description["NodeGroups"][0]["ReaderEndpoint"]))) } }
                @if !shards.is_empty() {
                    dt { "Shards" }
                    dd #shards { @for (shard, slots) in &shards { div { (shard) " has the slots " (slots) } } }
                }
                dt { "Nodes" }
                dd #members { @for (name, zone, role) in cache.members() { div { (name) " " (zone) " " (role) } } }
            }
            @if !shards.is_empty() {
                @for (shard, _) in &shards {
                    (button(visitor, "cache/failover", &[("name", cache.name()), ("shard", shard)], "quiet", &format!("Fail over shard {shard}")))
                }
            } @else if cache.description["AutomaticFailover"] == "enabled" {
                (button(visitor, "cache/failover", &[("name", cache.name())], "quiet", "Fail over to a replica"))
            }
        }
        (cache_metrics(visitor, &cache.metric_cluster_ids())) (charts::updates_cards())
        (part("Events", events.map(|events| timeline(&events))))
    };
    page(visitor, cache.name(), SECTION, &content)
}

pub async fn fail_over(visitor: &Visitor<'_>) -> Reply {
    let (name, shard) = (visitor.asked.field("name"), visitor.asked.field("shard"));
    let request = json!({"ReplicationGroupId": name, "NodeGroupId": if shard.is_empty() { "0001" } else { shard }});
    match visitor.call("elasticache", "TestFailover", request).await {
        Ok(_) => Reply::go(&format!("cache?name={}", breakwater_iam::shapes::encoded(name))),
        Err(e) => failed(visitor, name, SECTION, &e),
    }
}

pub async fn show_dax(visitor: &Visitor<'_>) -> Reply {
    let name = visitor.asked.query.get("name").unwrap_or_default();
    let (response, events) = futures::join!(
        visitor.call("dax", "DescribeClusters", json!({"ClusterNames": [name]})),
        visitor.call("dax", "DescribeEvents", json!({"SourceName": name, "Duration": EVENTS_MINUTES}))
    );
    let response = match response {
        Ok(response) => response,
        Err(e) => return failed(visitor, name, SECTION, &e),
    };
    let cluster = &response["Clusters"][0];
    let content = html! {
        section.card {
            dl {
                dt { "State" } dd #state { (text(cluster, "Status")) }
                dt { "Endpoint" } dd { (text(&cluster["ClusterDiscoveryEndpoint"], "URL")) }
                dt { "Role" } dd { code { (text(cluster, "IamRoleArn")) } }
                dt { "Nodes" }
                dd #members {
                    @for node in list(cluster, "Nodes") {
                        div { (text(node, "NodeId")) " " (text(node, "AvailabilityZone")) " " (text(node, "NodeStatus")) }
                    }
                }
            }
        }
        (dax_metrics(visitor, text(cluster, "ClusterName"))) (charts::updates_cards())
        (part("Events", events.map(|events| timeline(&events))))
    };
    page(visitor, text(cluster, "ClusterName"), SECTION, &content)
}
