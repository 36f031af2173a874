//! The baselines for reading a group and a name: cloning an `Arc`, and a lookup in a concurrent map.

use std::hint::black_box;
use std::sync::Arc;
use std::time::Instant;

use dashmap::DashMap;

use crate::child::{self, check, rate};
use crate::subjects::READS;

pub fn clones() -> child::Result<f64> {
    let members = Arc::new(0_u64);
    let start = Instant::now();
    for _ in 0..READS {
        black_box(Arc::clone(&members));
    }
    Ok(rate(READS, start))
}

pub fn lookups(count: u64) -> child::Result<f64> {
    let names: Vec<_> = (0..count).map(|number| format!("name-{number}")).collect();
    let (owners, node) = (DashMap::new(), Arc::new(0_u64));
    for (name, serial) in names.iter().zip(0_u64..) {
        owners.insert(name.clone(), (Arc::clone(&node), serial));
    }
    let start = Instant::now();
    let mut found = 0;
    for name in names.iter().cycle().take(usize::try_from(READS)?) {
        found += u64::from(owners.get(name).map(|owner| owner.clone()).is_some());
    }
    let rate = rate(READS, start);
    check("the names", found, READS)?;
    Ok(rate)
}
