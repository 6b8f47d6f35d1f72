//! Formats the Raft groups of `status`, and the splits and moves that are in progress.

use super::ROWS_MAX;
use super::problems::{GroupHealth, Stage};
use std::collections::BTreeMap;
use std::fmt::Write as _;

pub(super) fn format(groups: &[GroupHealth<'_>]) -> String {
    let mut out = String::new();
    if groups.is_empty() {
        return out;
    }
    let is_hidden = |group: &&GroupHealth<'_>| group.stage == Stage::Retired && group.problem().is_none();
    let retired = groups.iter().filter(is_hidden).count();
    // If there are too many groups, those with a problem are the last to be left out.
    let mut rows: Vec<_> = groups.iter().filter(|group| !is_hidden(group)).enumerate().collect();
    rows.sort_by_cached_key(|(_, group)| group.name.starts_with("table ") && group.problem().is_none());
    let omitted = rows.len().saturating_sub(ROWS_MAX);
    rows.truncate(ROWS_MAX);
    rows.sort_by_key(|(position, _)| *position);
    let _ = writeln!(out, "\n{:<42} {:<18} {:<16} TERM", "GROUP", "LEADER", "HEALTHY");
    for (_, group) in rows {
        let leader = group.leader.unwrap_or("nobody");
        let _ = writeln!(out, "{:<42} {leader:<18} {:<16} {}", group.name, group.members(), group.term);
    }
    if omitted > 0 {
        let _ = writeln!(out, "… and {omitted} more");
    }
    if retired > 0 {
        let _ = writeln!(out, "… and {retired} retired by splits");
    }
    let changes = in_progress(groups);
    if !changes.is_empty() {
        let _ = writeln!(out, "\nIN PROGRESS");
        for change in changes.iter().take(ROWS_MAX) {
            let _ = writeln!(out, "- {change}");
        }
        if changes.len() > ROWS_MAX {
            let _ = writeln!(out, "… and {} more", changes.len() - ROWS_MAX);
        }
    }
    out
}

fn in_progress(groups: &[GroupHealth<'_>]) -> Vec<String> {
    let mut children = BTreeMap::<&str, usize>::new();
    for group in groups.iter().filter(|group| group.stage == Stage::Child) {
        *children.entry(group.name.rsplit_once(" new group ").map_or(group.name, |(table, _)| table)).or_default() += 1;
    }
    let splits = children.into_iter().map(|(table, children)| match children.div_ceil(2) {
        1 => format!("{table}: 1 split"),
        splits => format!("{table}: {splits} splits"),
    });
    let moves = groups.iter().filter(|group| group.is_moving).map(|group| {
        let target = group.learners.first().map(|node| format!(" to {node}")).unwrap_or_default();
        format!("{}: moving a replica{target}", group.name)
    });
    splits.chain(moves).collect()
}
