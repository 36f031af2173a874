//! The reports `tree` and `outline`: the supervision trees line by line, and with many equal siblings as one line.

use std::collections::BTreeMap;
use std::time::Duration;

use starlings_replication::{Cell, Reports, Rows};
use starlings_runtime::Node;

use crate::inspector::{self, Line, TreeNode};

/// How long these reports wait for a supervisor. 500 ms: one that takes longer is worth a look.
const SUPERVISOR_WAIT_MAX: Duration = Duration::from_millis(500);

/// Children of one type and supervisor that keep their own lines in the outline. Count. More do not fit into a glance.
const SIBLINGS_MAX: u64 = 8;

/// About what a line costs its supervisor and the walk. The time of the walk would count the waits too.
const LINE_COST: Duration = Duration::from_micros(2);

pub(super) const TREE: &[&str] =
    &["depth", "id", "pid", "type", "restarts", "mailbox", "is_silent"];
const OUTLINE: &[&str] =
    &["depth", "id", "pid", "type", "restarts", "mailbox", "is_silent", "count"];

pub(super) fn add(reports: &Reports) {
    reports.add("tree", TREE, async |node, mut rows| {
        let lines = walk(&node, &mut rows).await;
        rows.aside_on(&node.platform().here(), |rows| {
            lines.into_iter().for_each(|line| rows.push(row(line)));
        })
        .await
    });
    reports.add("outline", OUTLINE, async |node, mut rows| {
        let lines = walk(&node, &mut rows).await;
        rows.aside_on(&node.platform().here(), |rows| {
            for (line, count) in fold(lines) {
                rows.push([row(line), vec![count.into()]].concat());
            }
        })
        .await
    });
}

async fn walk(node: &Node, rows: &mut Rows) -> Vec<Line> {
    let lines = inspector::tree(node, SUPERVISOR_WAIT_MAX).await;
    rows.note_cost(LINE_COST.mul_f64(lines.len() as f64));
    lines
}

pub(super) fn row((line, is_silent): Line) -> Vec<Cell> {
    let TreeNode { depth, id, pid, type_name, restarts, mailbox_len } = line;
    let (restarts, mailbox) = (restarts.into(), mailbox_len.into());
    vec![depth.into(), id.into(), pid.into(), type_name.into(), restarts, mailbox, is_silent.into()]
}

/// Of many siblings of one type, the one with the most restarts, or else the fullest mailbox, stands for all.
fn fold(lines: Vec<Line>) -> Vec<(Line, u64)> {
    let (mut parents, mut families) = (Vec::new(), Vec::new());
    let mut worst: BTreeMap<_, (u64, _, usize)> = BTreeMap::new();
    for (at, (line, is_silent)) in lines.iter().enumerate() {
        parents.truncate(line.depth as usize);
        let family = (parents.last().copied(), &*line.type_name);
        let trouble = (*is_silent, line.restarts, line.mailbox_len);
        let (count, most, place) = worst.entry(family).or_insert((0, trouble, at));
        *count += 1;
        if trouble > *most {
            (*most, *place) = (trouble, at);
        }
        families.push(family);
        parents.push(at);
    }
    let stands_for = |(at, family)| match worst.get(family) {
        Some(&(count, _, place)) if count > SIBLINGS_MAX => (at == place).then_some(count),
        Some(_) | None => Some(1),
    };
    let counts: Vec<_> = families.iter().enumerate().map(stands_for).collect();
    // The descendants of a line that is left out go with it.
    let mut left_out = u32::MAX;
    let kept = lines.into_iter().zip(counts).filter_map(|(line, count)| {
        if line.0.depth > left_out {
            return None;
        }
        left_out = if count.is_some() { u32::MAX } else { line.0.depth };
        Some((line, count?))
    });
    kept.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(depth: u32, id: &str, type_name: &str, restarts: u64) -> Line {
        let (id, type_name) = (id.to_owned(), type_name.to_owned());
        (TreeNode { depth, id, pid: None, type_name, restarts, mailbox_len: None }, None)
    }

    #[test]
    fn the_worst_of_many_siblings_stands_for_them_with_its_descendants() {
        let mut lines = vec![line(0, "shop", "supervisor", 0)];
        for at in 0..20 {
            lines.push(line(1, &format!("cart-{at}"), "cart", u64::from(at == 7)));
            lines.push(line(2, &format!("item-{at}"), "item", 0));
        }
        lines.push(line(1, "prices", "prices", 0));
        let folded = fold(lines);
        let folded: Vec<_> = folded.iter().map(|(line, count)| (&*line.0.id, *count)).collect();
        assert_eq!(folded, [("shop", 1), ("cart-7", 20), ("item-7", 1), ("prices", 1)]);
    }
}
