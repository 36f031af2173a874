//! Cache commands. Values are stored as JSON bytes, unless a program has stored a value of another type under the key.

use std::time::Duration;

use serde_json::{Map, Value, json};
use starlings::caches::{Cache, CacheEntry, Confirm, OpenCaches as _};
use starlings::runtime::internal::services::{Form, decode_kept};
use starlings_cache::internal::shell::inspection::{self, Collection};
use starlings_cache::internal::shell::{CacheEntryForShell, CacheForShell};
use tokio::task::yield_now;
use tokio::time::timeout;

use crate::failure::Failure;
use crate::session::{Outcome, Session};
use crate::words::Words;

/// The form of a value that was written as raw bytes.
const UNTYPED: Form = 0;

/// How long a command waits for other replicas.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// How many entries `cache fill` writes before it yields to other tasks.
const FILL_BATCH: u64 = 1024;

pub(super) async fn open(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let name = words.need("CACHE")?;
    let mut opening = session.node.open_cache(&name).without_waiting();
    if words.take_if("max") {
        opening = opening.max_entries(words.parse("N")?);
    }
    words.end()?;
    opening.await?;
    Ok(true.into())
}

pub(super) async fn ready(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let cache = session.node.cache(&words.need("CACHE")?)?;
    let within = words.millis_or(WAIT_MAX)?;
    let late = |_| {
        Failure::new(
            "Timeout",
            "the entries of other replicas have not all arrived: try again, or wait longer",
        )
    };
    timeout(within, cache.ready()).await.map_err(late)?;
    Ok(true.into())
}

pub(super) async fn put(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let name = words.need("CACHE")?;
    let key = words.need("KEY")?;
    let value = words.json("JSON")?;
    let mut ttl = None;
    if words.take_if("ttl") {
        ttl = Some(Duration::from_millis(words.parse("MS")?));
    }
    let mut confirm = None;
    if words.take_if("consistency") {
        confirm = level(&words.need("LEVEL")?)?;
    }
    words.end()?;
    let cache = session.node.cache(&name)?;
    write(&cache, &key, &value, ttl)?;
    if let Some(confirm) = confirm {
        cache.confirm(confirm, WAIT_MAX).await?;
    }
    Ok(true.into())
}

/// Writes JSON bytes, unless a program has stored a typed value under the key. That type is then kept, since the
/// program could not read JSON.
fn write(cache: &Cache, key: &str, value: &Value, ttl: Option<Duration>) -> Result<(), Failure> {
    let Some(typed) = cache.entry(key.as_bytes()).filter(CacheEntry::has_type) else {
        return Ok(cache.put_bytes(key.as_bytes(), value.to_string().as_bytes(), ttl)?);
    };
    let other_type = || {
        let why =
            "the key holds a value of another type, written by a program: remove the key first";
        Failure::new("BadValue", why)
    };
    // Only a named value can be read without knowing its type. It is written back as one, because it does not reveal
    // its integer type.
    if let Ok(named) = typed.read::<Value>() {
        let is_integer = |value: &Value| value.is_i64() || value.is_u64();
        let kinds: [fn(&Value) -> bool; 3] = [is_integer, Value::is_string, Value::is_boolean];
        if !kinds.iter().any(|is_kind| is_kind(&named) && is_kind(value)) {
            return Err(other_type());
        }
        return Ok(cache.put_named(key, value, ttl)?);
    }
    let signed = typed.read::<i64>().ok();
    let unsigned = typed.read::<u64>().ok();
    let text = typed.read::<String>().ok().and(value.as_str());
    let boolean = typed.read::<bool>().ok().and(value.as_bool());
    if let Some((current, wanted)) = signed.zip(value.as_i64()) {
        // Apply the difference, so that a counter remains a counter.
        let change = wanted.checked_sub(current).filter(|_| ttl.is_none());
        if change.is_none_or(|change| cache.increment(key, change).is_err()) {
            put_typed(cache, key, &wanted, ttl)?;
        }
    } else if let Some(wanted) = unsigned.and(value.as_u64()) {
        put_typed(cache, key, &wanted, ttl)?;
    } else if let Some(wanted) = text {
        put_typed(cache, key, wanted, ttl)?;
    } else if let Some(wanted) = boolean {
        put_typed(cache, key, &wanted, ttl)?;
    } else {
        return Err(other_type());
    }
    Ok(())
}

fn put_typed<T: serde::Serialize + ?Sized>(
    cache: &Cache,
    key: &str,
    value: &T,
    ttl: Option<Duration>,
) -> Result<(), Failure> {
    Ok(match ttl {
        Some(ttl) => cache.put_with_ttl(key, value, ttl),
        None => cache.put(key, value),
    }?)
}

/// Parses how many nodes must confirm a write. Returns `None` for this node only.
fn level(word: &str) -> Result<Option<Confirm>, Failure> {
    Ok(match word.to_ascii_lowercase().as_str() {
        "local" => None,
        "connected" => Some(Confirm::Connected),
        count => {
            let count = count
                .parse()
                .map_err(|_| Failure::bad_command("LEVEL must be local, connected or a number"));
            Some(Confirm::Nodes(count?))
        }
    })
}

pub(super) fn new(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let name = words.need("CACHE")?;
    let key = words.need("KEY")?;
    let value = words.json("JSON")?;
    words.end()?;
    let cache = session.node.cache(&name)?;
    Ok(cache.put_bytes_if_absent(key.as_bytes(), value.to_string().as_bytes(), None)?.into())
}

pub(super) fn count(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let name = words.need("CACHE")?;
    let key = words.need("KEY")?;
    let change = words.parse("N")?;
    words.end()?;
    Ok(session.node.cache(&name)?.increment(&key, change)?.into())
}

pub(super) async fn fill(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let cache = session.node.cache(&words.need("CACHE")?)?;
    let from: u64 = words.parse("FROM")?;
    let to: u64 = words.parse("TO")?;
    words.end()?;
    for number in from..=to {
        let key = number.to_string();
        cache.put_bytes(key.as_bytes(), key.as_bytes(), None)?;
        if number % FILL_BATCH == 0 {
            yield_now().await;
        }
    }
    Ok((to + 1).saturating_sub(from).into())
}

pub(super) fn stats(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let name = words.need("CACHE")?;
    words.end()?;
    let stats = session.node.cache(&name)?.stats();
    let behind: Map<_, _> =
        stats.behind.iter().map(|(node, lacks)| (node.to_string(), (*lacks).into())).collect();

    Ok(json!({
        "entries": stats.entries, "hits": stats.hits, "misses": stats.misses,
        "replicas": stats.replicas,
        "behind": behind,
    })
    .into())
}

pub(super) fn get(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let name = words.need("CACHE")?;
    let key = words.need("KEY")?;
    words.end()?;
    let cache = session.node.cache(&name)?;
    let value = match cache.entry(key.as_bytes()) {
        Some(entry) => entry_to_json(&entry),
        None => collection_to_json(&inspection::local_collection(&cache, &key)),
    };
    Ok(value.into())
}

/// Shows a set as an array, and a map as an object. If items were left out, the result is `{"first": …, "total": N}`.
pub(super) fn collection_to_json(Collection { items, total }: &Collection) -> Value {
    if items.is_empty() {
        return Value::Null;
    }

    let is_set = items.iter().all(|item| item.value.is_empty());
    let shown: Value = if is_set {
        items.iter().map(|item| stored_to_json(&item.key, item.form)).collect()
    } else {
        let fields = items.iter().map(|item| {
            (String::from_utf8_lossy(&item.key), stored_to_json(&item.value, item.form))
        });
        fields.collect()
    };
    if (items.len() as u64) < *total { json!({"first": shown, "total": total}) } else { shown }
}

pub(super) fn entry_to_json(entry: &CacheEntry) -> Value {
    stored_to_json(entry.bytes(), entry.form())
}

/// Decodes a stored value as a number, a string, a named value, or the JSON that the shell wrote.
pub(super) fn stored_to_json(bytes: &[u8], form: Form) -> Value {
    if form == UNTYPED {
        return to_json(bytes);
    }

    decode_kept(bytes, form)
        .or_else(|_| decode_kept::<i64>(bytes, form).map(Value::from))
        .or_else(|_| decode_kept::<u64>(bytes, form).map(Value::from))
        .or_else(|_| decode_kept(bytes, form).map(Value::String))
        .unwrap_or_else(|_| positional_to_json(bytes))
}

/// Shows the JSON text in a value that consists of bytes, and any other value in hex.
fn positional_to_json(bytes: &[u8]) -> Value {
    let value = to_json(bytes);
    let has_length_prefix = bytes.first().is_some_and(|len| usize::from(*len) + 1 == bytes.len());

    // The small fields of a struct are often ASCII digits by chance.
    if value.is_number() && !has_length_prefix { in_hex(bytes) } else { value }
}

pub(super) fn del(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let name = words.need("CACHE")?;
    let key = words.need("KEY")?;
    words.end()?;
    Ok(session.node.cache(&name)?.remove(&key).into())
}

pub(super) fn keys(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let name = words.need("CACHE")?;
    words.end()?;
    Ok(inspection::local_keys(&session.node.cache(&name)?).into())
}

pub(super) fn size(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let name = words.need("CACHE")?;
    words.end()?;
    Ok(session.node.cache(&name)?.len().into())
}

pub(super) fn watch(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let name = words.need("CACHE")?;
    let prefix = words.take()?.unwrap_or_default();
    words.end()?;
    let cache = session.node.cache(&name)?;
    let (_, snapshot) = cache.watch(&prefix, session.me())?;
    let entries = snapshot.into_iter().map(|(key, value)| {
        let key = String::from_utf8_lossy(&key).into_owned();
        (key, to_json(&value))
    });
    Ok(Value::Object(entries.collect::<Map<_, _>>()).into())
}

/// Decodes a value as JSON. Other programs may store other bytes, which are shown in hex.
pub(crate) fn to_json(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes).unwrap_or_else(|_| in_hex(bytes))
}

fn in_hex(bytes: &[u8]) -> Value {
    json!({ "bytes": data_encoding::HEXLOWER.encode(bytes) })
}
