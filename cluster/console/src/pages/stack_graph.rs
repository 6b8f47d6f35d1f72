//! A stack as a graph: each resource is in a column to the right of the resources that it needs.

use super::*;
use breakwater_templates::Template;
use std::collections::{BTreeMap, BTreeSet};

const NODE_WIDTH: usize = 200;
const NODE_HEIGHT: usize = 56;
const COLUMN_WIDTH: usize = NODE_WIDTH + 56;
const ROW_HEIGHT: usize = NODE_HEIGHT + 12;
const MARGIN: usize = 4;
/// Resources without dependencies or dependents fill rows of at least this many columns.
const COLUMNS_MIN: usize = 4;
const NAME_CHARS_MAX: usize = 23;
const DETAIL_CHARS_MAX: usize = 27;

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

/// Returns the column and the row of each node.
fn cells(needs: &[Vec<usize>]) -> Vec<(usize, usize)> {
    let mut dependents = vec![Vec::new(); needs.len()];
    let mut cells: Vec<(usize, usize)> = Vec::new();
    for (node, its_needs) in needs.iter().enumerate() {
        its_needs.iter().for_each(|need| dependents[*need].push(node));
        cells.push((its_needs.iter().map(|need| cells[*need].0 + 1).max().unwrap_or(0), 0));
    }
    // A node that needs nothing moves next to its first dependent, so that its edges pass fewer nodes.
    for node in (0..needs.len()).filter(|node| needs[*node].is_empty()) {
        cells[node].0 = dependents[node].iter().map(|dependent| cells[*dependent].0 - 1).min().unwrap_or(0);
    }
    let (linked, isolated): (Vec<usize>, Vec<usize>) =
        (0..needs.len()).partition(|node| !needs[*node].is_empty() || !dependents[*node].is_empty());
    let columns = linked.iter().map(|node| cells[*node].0 + 1).max().unwrap_or(0);
    let (mut rows, groups) = (0, groups(needs));
    // Groups that no edge connects get rows of their own, so that their edges don't cross.
    for group in BTreeSet::from_iter(linked.iter().map(|node| groups[*node])) {
        let first_row = rows;
        for column in 0..columns {
            // Each node is as close to the average row of its needs as the nodes above it allow.
            let average = |node: usize| {
                needs[node].iter().map(|need| cells[*need].1).sum::<usize>().checked_div(needs[node].len())
            };
            let members = linked.iter().filter(|node| groups[**node] == group && cells[**node].0 == column);
            let mut members: Vec<_> = members.map(|node| (average(*node), dependents[*node].first(), *node)).collect();
            members.sort_by_key(|(row, dependent, node)| (row.unwrap_or(usize::MAX), *dependent, *node));
            let mut next_row = first_row;
            for (row, _, node) in members {
                cells[node].1 = next_row.max(row.unwrap_or(0));
                next_row = cells[node].1 + 1;
            }
            rows = rows.max(next_row);
        }
    }
    let columns = columns.clamp(COLUMNS_MIN, COLUMNS_MIN + 1);
    for (position, node) in isolated.into_iter().enumerate() {
        cells[node] = (position % columns, rows + position / columns);
    }
    cells
}

/// Generated names differ at their end, so the middle is left out.
fn shortened(text: &str, chars_max: usize) -> String {
    let chars: Vec<char> = text.chars().collect();
    if chars.len() <= chars_max {
        return text.to_owned();
    }
    let (head, tail) = (&chars[..chars_max / 2], &chars[chars.len() - (chars_max - 1) / 2..]);
    head.iter().chain(&['…']).chain(tail).collect()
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

fn node(nodes: &[Node<'_>], node: &Node<'_>, (x, y): (usize, usize)) -> Markup {
    let (class, status) = state(node.resource);
    let needs: Vec<&str> = node.needs.iter().map(|need| nodes[*need].name).collect();
    let shape = html! {
        g class={"node " (class)} data-resource=(node.name) transform={"translate(" (x) " " (y) ")"} {
            title { (node.name) "\n" (node.kind) "\n" (status) @if !needs.is_empty() { "\nNeeds " (needs.join(", ")) } }
            rect width=(NODE_WIDTH) height=(NODE_HEIGHT) rx="7" {}
            text.logical x="9" y="18" { (shortened(node.name, NAME_CHARS_MAX)) }
            text.kind x="9" y="33" { (shortened(node.kind.trim_start_matches("AWS::"), DETAIL_CHARS_MAX)) }
            text.status x="9" y="48" { (shortened(&status, DETAIL_CHARS_MAX)) }
        }
    };
    html! { @match node.resource.and_then(nested_address) { Some(address) => { a href=(address) { (shape) } } None => (shape) } }
}

/// Without the template, the graph has no edges.
pub fn graph(template: Option<&str>, resources: &[Value], is_deploying: bool) -> Markup {
    let template = template.and_then(|text| Template::read_stored(text).ok());
    let nodes = nodes(template.as_ref(), resources, is_deploying);
    if nodes.is_empty() {
        return html! { p.faint { "The stack has no resources." } };
    }
    let needs = direct_needs(&nodes);
    let corner = |(column, row): (usize, usize)| (MARGIN + column * COLUMN_WIDTH, MARGIN + row * ROW_HEIGHT);
    let corners: Vec<(usize, usize)> = cells(&needs).into_iter().map(corner).collect();
    let (right, bottom) = corners.iter().fold((0, 0), |(right, bottom), (x, y)| (right.max(*x), bottom.max(*y)));
    let edge = |from: usize, to: usize| {
        let (x1, y1) = (corners[from].0 + NODE_WIDTH, corners[from].1 + NODE_HEIGHT / 2);
        let (x2, y2) = (corners[to].0, corners[to].1 + NODE_HEIGHT / 2);
        let middle = x1.midpoint(x2);
        format!("M{x1} {y1}C{middle} {y1} {middle} {y2} {x2} {y2}")
    };
    let picture = html! {
        svg #graph .graph width=(right + NODE_WIDTH + MARGIN) height=(bottom + NODE_HEIGHT + MARGIN) {
            @for (to, its_needs) in needs.iter().enumerate() {
                @for from in its_needs { path.edge data-from=(nodes[*from].name) data-to=(nodes[to].name) d=(edge(*from, to)) {} }
            }
            @for (one, corner) in nodes.iter().zip(&corners) { (node(&nodes, one, *corner)) }
        }
    };
    html! {
        p.faint { "A line leads from a resource to those on its right that need it." }
        (layout::scrolled("Graph", &picture))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_follow_their_needs_and_never_share_a_cell() {
        let all: [&[usize]; 7] = [&[], &[0], &[0, 1], &[], &[2, 3], &[0], &[]];
        let nodes =
            all.map(|needs| Node { name: "", kind: "", resource: None, needs: needs.iter().copied().collect() });
        let needs = direct_needs(&nodes);
        assert_eq!(needs[2], [1]);
        assert_eq!(cells(&needs), [(0, 0), (1, 1), (2, 1), (2, 2), (3, 1), (1, 0), (0, 3)]);
        assert_eq!(cells(&[vec![], vec![], vec![0], vec![0], vec![1]]), [(0, 0), (0, 2), (1, 0), (1, 1), (1, 2)]);
    }

    #[test]
    fn long_names_keep_both_ends() {
        assert_eq!([shortened("äbcdefgh", 5), shortened("äbcde", 5)], ["äb…gh", "äbcde"]);
    }
}
