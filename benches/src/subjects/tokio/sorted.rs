//! The baseline for a table on one node: a `BTreeMap` behind a lock, whose readers clone the values.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::sync::RwLock;
use std::time::Instant;

use crate::child::{self, check, rate};
use crate::subjects::{READS, TABLE_RANGE, scattered};
use crate::workload::{Bench, VALUE_BYTES};

pub fn measure(bench: Bench, count: u64) -> child::Result<f64> {
    let (map, start) = (RwLock::new(BTreeMap::new()), Instant::now());
    for key in scattered(count, count) {
        let mut map = map.write().map_err(|_| "poisoned")?;
        map.insert(key, vec![1_u8; VALUE_BYTES]);
    }
    let puts = rate(count, start);
    let read = || map.read().map_err(|_| "poisoned");
    check("the rows", read()?.len() as u64, count)?;
    let (start, mut found) = (Instant::now(), 0);
    match bench {
        Bench::TableGet => {
            for key in scattered(READS, count) {
                found += u64::from(black_box(read()?.get(&key).cloned()).is_some());
            }
        }
        Bench::TableRange => {
            for key in scattered(READS / TABLE_RANGE, count - TABLE_RANGE) {
                for (_, value) in read()?.range(key..key + TABLE_RANGE) {
                    found += u64::from(!black_box(value.clone()).is_empty());
                }
            }
        }
        _ => return Ok(puts),
    }
    let rate = rate(READS, start);
    check("the rows that were read", found, READS)?;
    Ok(rate)
}
