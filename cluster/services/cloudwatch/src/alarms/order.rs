//! The order in which composite alarms are evaluated.

/// Takes the children of each node, and returns the nodes that aren't part of a cycle, children first.
///
/// This is Kosaraju's algorithm with explicit stacks: users choose how long a chain of alarms is.
pub fn children_first(children: &[Vec<usize>]) -> Vec<usize> {
    let (mut visited, mut finished) = (vec![false; children.len()], Vec::new());
    for root in 0..children.len() {
        if std::mem::replace(&mut visited[root], true) {
            continue;
        }
        let mut path = vec![(root, children[root].iter())];
        while let Some((node, rest)) = path.last_mut() {
            if let Some(&child) = rest.find(|child| !visited[**child]) {
                visited[child] = true;
                path.push((child, children[child].iter()));
            } else {
                finished.push(*node);
                path.pop();
            }
        }
    }
    let mut parents = vec![Vec::new(); children.len()];
    for (parent, all) in children.iter().enumerate() {
        for child in all {
            parents[*child].push(parent);
        }
    }
    // Each search backwards finds one strongly connected component.
    let (mut assigned, mut order) = (vec![false; children.len()], Vec::new());
    for root in finished.into_iter().rev() {
        let (mut pending, mut size) = (vec![root], 0);
        while let Some(node) = pending.pop() {
            if !std::mem::replace(&mut assigned[node], true) {
                size += 1;
                pending.extend(&parents[node]);
            }
        }
        if size == 1 && !children[root].contains(&root) {
            order.push(root);
        }
    }
    order.reverse();
    order
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_long_chain_is_ordered_without_recursion() {
        let count = 200_000;
        let children: Vec<Vec<usize>> = (1..=count).map(|next| (next..count).take(1).collect()).collect();
        assert!(children_first(&children).into_iter().eq((0..count).rev()));
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 256, rng_seed: proptest::test_runner::RngSeed::Fixed(5), ..ProptestConfig::default() })]

        #[test]
        fn cycles_are_left_out_and_children_come_first(children in prop::collection::vec(prop::collection::vec(0..8_usize, 0..3), 8)) {
            let order = children_first(&children);
            let position = |node: usize| order.iter().position(|other| *other == node);
            for node in 0..8 {
                let mut reached = children[node].clone();
                for _ in 0..8 {
                    reached = (0..8).filter(|to| reached.iter().any(|from| from == to || children[*from].contains(to))).collect();
                }
                prop_assert_eq!(position(node).is_none(), reached.contains(&node));
                prop_assert!(position(node).is_none() || children[node].iter().all(|child| position(*child) < position(node)));
            }
        }
    }
}
