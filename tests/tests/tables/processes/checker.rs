//! Checks a whole history against the books at its end.
//!
//! Each transfer names the versions that it has read, so the order of each account is known. The history is strictly
//! serializable if those orders and real time together have no cycle.

use std::collections::BTreeMap;

use starlings::tables::Token;
use starlings_tests::teller::{ACCOUNTS, Account, Answer, Ask, Receipt};

/// A request and its answer, with their moments on one clock that never shows the same twice. The first is its number.
#[derive(Debug, Clone)]
pub(super) struct Operation {
    pub(super) began: u64,
    pub(super) ended: u64,
    pub(super) ask: Ask,
    pub(super) answer: Answer,
}

/// By account and version: that version, and the operation that has written it.
type Versions = Vec<Vec<(Account, Option<usize>)>>;

pub(super) fn check(
    history: &[Operation],
    receipts: &[(u64, Receipt)],
    log: &[(Token, u32)],
) -> Result<(), String> {
    let versions = versions(history, &receipts.iter().copied().collect())?;
    let mut edges = Vec::new();
    for pair in versions.iter().flat_map(|versions| versions.windows(2)) {
        edges.extend(pair[0].1.zip(pair[1].1));
    }
    for (at, operation) in history.iter().enumerate() {
        let Answer::Accounts(accounts) = &operation.answer else { continue };
        for (seen, versions) in accounts.iter().zip(&versions) {
            let written = versions.get(seen.version).filter(|(account, _)| account == seen);
            let (_, writer) = written.ok_or_else(|| format!("nobody wrote {operation:?}"))?;
            edges.extend(writer.zip(Some(at)));
            edges.extend(Some(at).zip(versions.get(seen.version + 1).and_then(|next| next.1)));
        }
    }
    check_order(history, edges)?;
    check_locks(history, log)
}

fn versions(history: &[Operation], receipts: &BTreeMap<u64, Receipt>) -> Result<Versions, String> {
    let mut writes = Vec::new();
    for (at, operation) in history.iter().enumerate() {
        let receipt = receipts.get(&operation.began);
        let is_as_answered = if let Answer::Made(made) = &operation.answer {
            receipt == Some(made)
        } else {
            receipt.is_none() || operation.answer == Answer::Unknown
        };
        if !is_as_answered {
            return Err(format!("the books have {receipt:?} for {operation:?}"));
        }
        writes.extend(receipt.into_iter().flatten().map(|write| (*write, at)));
    }
    if writes.len() != 2 * receipts.len() {
        return Err("the books have a transfer that nobody asked for".to_owned());
    }
    writes.sort_by_key(|((_, before, _), _)| before.version);
    let mut versions = vec![vec![(Account::default(), None)]; ACCOUNTS];
    for ((account, before, change), at) in writes {
        if versions[account].last().unwrap().0 != before {
            return Err(format!("an update is lost or made twice before {:?}", history[at]));
        }
        let after = Account { version: before.version + 1, balance: before.balance + change };
        versions[account].push((after, Some(at)));
    }
    Ok(versions)
}

/// The moments are vertices too, behind the operations: so real time takes few edges.
fn check_order(history: &[Operation], mut edges: Vec<(usize, usize)>) -> Result<(), String> {
    let moment = |time: u64| history.len() + usize::try_from(time).unwrap();
    let last = moment(history.iter().map(|it| it.ended).max().unwrap_or(0));
    edges.extend((moment(0)..last).map(|at| (at, at + 1)));
    for (at, operation) in history.iter().enumerate() {
        edges.push((moment(operation.began), at));
        if operation.answer != Answer::Unknown {
            edges.push((at, moment(operation.ended)));
        }
    }
    let (mut next, mut before) = (vec![Vec::new(); last + 1], vec![0_u32; last + 1]);
    for (from, to) in edges {
        next[from].push(to);
        before[to] += 1;
    }
    let mut free: Vec<_> = (0..=last).filter(|at| before[*at] == 0).collect();
    while let Some(at) = free.pop() {
        for &to in &next[at] {
            before[to] -= 1;
            free.extend((before[to] == 0).then_some(to));
        }
    }
    let first = history.iter().zip(before).find(|(_, before)| *before > 0);
    first.map_or(Ok(()), |(operation, _)| Err(format!("no order has a place for {operation:?}")))
}

fn check_locks(history: &[Operation], log: &[(Token, u32)]) -> Result<(), String> {
    if let Some(pair) = log.windows(2).find(|it| it[0] != it[1] && it[0].0 >= it[1].0) {
        return Err(format!("two holders wrote at once: {pair:?}"));
    }
    let mut grants = BTreeMap::new();
    for operation in history {
        if let Answer::Signed(place, token) = operation.answer
            && log.get(place).map(|entry| entry.0) != Some(token)
        {
            return Err(format!("the log lacks {operation:?}"));
        }
        if let Answer::Locked(token) = operation.answer
            && grants.insert(token, operation).is_some()
        {
            return Err(format!("{token} was granted twice"));
        }
    }
    let mut began = 0;
    for grant in grants.values() {
        began = grant.began.max(began);
        if grant.ended < began {
            return Err(format!("a lower token was asked for after {grant:?}"));
        }
    }
    let is_late = |it: &&Operation| {
        let Answer::Signed(_, token) = it.answer else { return false };
        grants
            .range(token..)
            .find(|(next, _)| **next > token)
            .is_some_and(|next| next.1.ended < it.began)
    };
    history.iter().find(is_late).map_or(Ok(()), |it| Err(format!("another held the lock: {it:?}")))
}

#[test]
fn each_kind_of_anomaly_is_noticed() {
    let (new, account) = (Account::default(), |balance| Account { version: 1, balance });
    let receipt = [(0, new, -5), (1, new, 5)];
    let at = |began, ended, answer| Operation { began, ended, ask: Ask::Read, answer };
    let (made, read) = (Answer::Made(receipt), |seen: [_; 2]| Answer::Accounts(seen.to_vec()));
    let (old, torn, whole) = ([new; 2], [account(-5), new], [account(-5), account(5)]);
    let books = [(0, receipt)];
    let fits = |history: &[Operation]| check(history, &books, &[]).is_ok();
    assert!(fits(&[at(0, 2, made.clone()), at(1, 3, read(old)), at(4, 5, read(whole))]));
    assert!(fits(&[at(0, 1, Answer::Unknown), at(2, 3, read(old))]));
    assert!(!fits(&[at(0, 1, made.clone()), at(2, 3, read(old))]), "stale");
    assert!(!fits(&[at(0, 3, made.clone()), at(1, 2, read(torn))]), "torn");
    assert!(!fits(&[at(0, 5, made.clone()), at(1, 2, read(whole)), at(3, 4, read(old))]), "back");
    assert!(!fits(&[at(0, 1, Answer::Refused(String::new()))]), "refused, and made");
    assert!(!fits(&[at(0, 1, made.clone()), at(2, 3, made.clone())]), "lost");
    let both = [at(0, 2, made.clone()), at(1, 3, made)];
    assert!(check(&both, &[(0, receipt), (1, receipt)], &[]).is_err(), "a lost update");

    let [low, high] = [1, 2].map(|version| Token { epoch: 1, version });
    assert!(check(&[], &[], &[(low, 1), (low, 1), (high, 2)]).is_ok());
    assert!(check(&[], &[], &[(low, 1), (high, 2), (low, 1)]).is_err());
    assert!(check(&[], &[], &[(low, 1), (low, 2)]).is_err());
    let granted = at(0, 1, Answer::Locked(high));
    assert!(check(&[granted.clone(), at(2, 3, Answer::Locked(low))], &[], &[]).is_err());
    assert!(check(&[granted, at(2, 3, Answer::Signed(0, low))], &[], &[(low, 1)]).is_err());
}
