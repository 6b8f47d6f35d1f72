//! A stack as a graph: each resource is below the resources that it needs.
//!
//! Only the order is computed here. The browser wraps the layers to the width of the page, and `graph.js` draws the lines.

use super::*;
use crate::assets;
use breakwater_templates::Template;
use std::collections::{BTreeMap, BTreeSet};

struct Node<'a> {
    name: &'a str,
    kind: &'a str,
    /// As DescribeStackResources returns it; None if the resource has yet to be created.
    resource: Option<&'a Value>,
    /// Indexes of earlier nodes.
    needs: BTreeSet<usize>,
}

/// Returns the nodes, each after those that it needs. `is_deploying` adds those that only the template has.
fn nodes<'a>(template: Option<&'a Template>, resources: &'a [Value], is_deploying: bool) -> Vec<Node<'a>> {
    // While a resource is replaced, the stack has two with its name. The one that isn't being deleted stands for both.
    let mut deployed: BTreeMap<&str, &Value> = BTreeMap::new();
    for resource in resources {
        let entry = deployed.entry(text(resource, "LogicalResourceId")).or_insert(resource);
        if !text(resource, "ResourceStatus").starts_with("DELETE_") {
            *entry = resource;
        }
    }
    let (mut nodes, mut indexes) = (Vec::new(), BTreeMap::<&str, usize>::new());
    if let Some(template) = template {
        for name in template.order().unwrap_or_default() {
            let Some((name, declared)) = template.resources.get_key_value(&name) else { continue };
            let resource = deployed.remove(name.as_str());
            if resource.is_some() || is_deploying {
                let needs =
                    template.dependencies(name).filter_map(|need| indexes.get(need.as_str()).copied()).collect();
                indexes.insert(name, nodes.len());
                nodes.push(Node { name, kind: &declared.kind, resource, needs });
            }
        }
    }
    nodes.extend(deployed.into_iter().map(|(name, resource)| Node {
        name,
        kind: text(resource, "ResourceType"),
        resource: Some(resource),
        needs: BTreeSet::new(),
    }));
    nodes
}

/// Returns each node's needs without those that follow from its other needs.
fn direct_needs(nodes: &[Node<'_>]) -> Vec<Vec<usize>> {
    let (mut reachable, mut direct): (Vec<Vec<bool>>, _) = (Vec::new(), Vec::new());
    for node in nodes {
        let (mut reached, mut needs) = (vec![false; nodes.len()], Vec::new());
        // A node can be reached only through later ones.
        for &need in node.needs.iter().rev() {
            if !reached[need] {
                needs.push(need);
                reached.iter_mut().zip(&reachable[need]).for_each(|(own, its)| *own |= its);
                reached[need] = true;
            }
        }
        reachable.push(reached);
        direct.push(needs);
    }
    direct
}

/// Returns for each node the lowest index among the nodes that edges connect it with.
fn groups(needs: &[Vec<usize>]) -> Vec<usize> {
    let mut groups: Vec<usize> = (0..needs.len()).collect();
    for (node, its_needs) in needs.iter().enumerate() {
        for need in its_needs {
            let (low, high) = (groups[node].min(groups[*need]), groups[node].max(groups[*need]));
            groups.iter_mut().filter(|group| **group == high).for_each(|group| *group = low);
        }
    }
    groups
}

/// Returns the layers of each group of connected nodes. The nodes without edges are the last group.
fn layers(needs: &[Vec<usize>]) -> Vec<Vec<Vec<usize>>> {
    let mut dependents = vec![Vec::new(); needs.len()];
    let mut depths: Vec<usize> = Vec::new();
    for (node, its_needs) in needs.iter().enumerate() {
        its_needs.iter().for_each(|need| dependents[*need].push(node));
        depths.push(its_needs.iter().map(|need| depths[*need] + 1).max().unwrap_or(0));
    }
    // A node that needs nothing moves next to its first dependent, so that its edges pass fewer nodes.
    for node in (0..needs.len()).filter(|node| needs[*node].is_empty()) {
        depths[node] = dependents[node].iter().map(|dependent| depths[*dependent] - 1).min().unwrap_or(0);
    }
    let mut grouped: BTreeMap<usize, BTreeMap<usize, Vec<usize>>> = BTreeMap::new();
    for (node, group) in groups(needs).into_iter().enumerate() {
        let is_isolated = needs[node].is_empty() && dependents[node].is_empty();
        let layers = grouped.entry(if is_isolated { usize::MAX } else { group }).or_default();
        layers.entry(depths[node]).or_default().push(node);
    }
    // Sorting a layer by the average position of each node's needs avoids most crossings.
    let mut positions = vec![0; needs.len()];
    for layer in grouped.values_mut().flat_map(BTreeMap::values_mut) {
        layer.sort_by_key(|node| {
            let average =
                needs[*node].iter().map(|need| positions[*need]).sum::<usize>().checked_div(needs[*node].len());
            (average.unwrap_or(usize::MAX), dependents[*node].first().copied())
        });
        for (index, node) in layer.iter().enumerate() {
            positions[*node] = (2 * index + 1) * 1_000 / layer.len();
        }
    }
    grouped.into_values().map(|layers| layers.into_values().collect()).collect()
}

/// Returns the class that colours a node, and its status as text.
fn state(resource: Option<&Value>) -> (&'static str, String) {
    let Some(resource) = resource else { return ("waiting", "Not created".to_owned()) };
    let status = text(resource, "ResourceStatus");
    match text(&resource["DriftInformation"], "StackResourceDriftStatus") {
        _ if status.ends_with("_FAILED") => ("broken", status.to_owned()),
        _ if status.ends_with("_IN_PROGRESS") => ("running", status.to_owned()),
        _ if status.starts_with("DELETE_") => ("waiting", status.to_owned()),
        drift @ ("MODIFIED" | "DELETED") => ("drifted", format!("Drift: {drift}")),
        _ => ("complete", status.to_owned()),
    }
}

/// The address of the page of a resource that is a nested stack.
pub fn nested_address(resource: &Value) -> Option<String> {
    let arn =
        resource["PhysicalResourceId"].as_str().filter(|_| resource["ResourceType"] == "AWS::CloudFormation::Stack")?;
    Some(layout::address("stack", "name", arn))
}

fn node(nodes: &[Node<'_>], node: &Node<'_>, needs: &[usize]) -> Markup {
    let (class, status) = state(node.resource);
    html! {
        div class={"node " (class)} data-resource=(node.name) {
            div.logical {
                @match node.resource.and_then(nested_address) { Some(address) => { a href=(address) { (node.name) } } None => (node.name) }
            }
            div.kind { @for part in node.kind.trim_start_matches("AWS::").split_inclusive("::") { (part) wbr; } }
            div.status { (status) }
            @if !needs.is_empty() { div.needs { "Needs " (Vec::from_iter(needs.iter().map(|need| nodes[*need].name)).join(", ")) } }
        }
    }
}

/// Without the template, the graph has no edges.
pub fn graph(template: Option<&str>, resources: &[Value], is_deploying: bool) -> Markup {
    let template = template.and_then(|text| Template::read_stored(text).ok());
    let nodes = nodes(template.as_ref(), resources, is_deploying);
    if nodes.is_empty() {
        return html! { p.faint { "The stack has no resources." } };
    }
    let needs = direct_needs(&nodes);
    html! {
        p.faint { "Each resource is below those that it needs." }
        div #graph .graph {
            svg aria-hidden="true" {
                @for (to, its_needs) in needs.iter().enumerate() {
                    @for from in its_needs { path.edge data-from=(nodes[*from].name) data-to=(nodes[to].name) {} }
                }
            }
            @for group in layers(&needs) {
                div.layers {
                    @for layer in group { div.layer { @for index in layer { (node(&nodes, &nodes[index], &needs[index])) } } }
                }
            }
        }
        (assets::script("graph.js"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_below_their_needs_and_grouped_by_their_edges() {
        let all: [&[usize]; 7] = [&[], &[0], &[0, 1], &[], &[2, 3], &[0], &[]];
        let nodes =
            all.map(|needs| Node { name: "", kind: "", resource: None, needs: needs.iter().copied().collect() });
        let needs = direct_needs(&nodes);
        assert_eq!(needs[2], [1]);
        assert_eq!(layers(&needs), [vec![vec![0], vec![5, 1], vec![2, 3], vec![4]], vec![vec![6]]]);
        let two_groups = layers(&[vec![], vec![], vec![0], vec![0], vec![1]]);
        assert_eq!(two_groups, [[vec![0], vec![2, 3]], [vec![1], vec![4]]]);
    }
}
