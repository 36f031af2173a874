//! Caches that are stored on disk.

mod formats;

use std::time::Duration;

use starlings::caches::{Cache, Confirm};
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::{CacheError, until};
use starlings_fixtures::memory::start;
use starlings_fixtures::{DEADLINE, connect, memory};

async fn open(node: &Node, file: &std::path::Path) -> Result<Cache, CacheError> {
    node.open_cache("c").stored_in(file).await
}

async fn saved(cache: &Cache) {
    until(DEADLINE, async || cache.saved().await.is_ok()).await.unwrap();
    assert_eq!(cache.stats().unsaved, 0);
}

/// Sequence: a node shuts down, another node writes and removes entries, and the first node returns with its file.
// promise: cache.durable
#[tokio::test(flavor = "multi_thread")]
async fn a_node_comes_back_with_its_entries_and_gets_what_changed() {
    let (network, folder) = (MemoryNetwork::default(), tempfile::tempdir().unwrap());
    let (file, b) = (folder.path().join("c.redb"), start(&network, "b").await);
    let there = b.open_cache("c").await.unwrap();
    let a = start(&network, "a").await;
    let here = open(&a, &file).await.unwrap();
    connect(&a, &b).await;
    for number in 0..1000 {
        here.put(&format!("key-{number}"), &number).unwrap();
    }
    here.put_with_ttl("short", &1, Duration::from_millis(1)).unwrap();
    here.increment("visits", 3).unwrap();
    until(DEADLINE, async || there.len() >= 1001).await.unwrap();
    a.shutdown().await;
    there.remove("key-1");
    there.put("key-2", &"changed").unwrap();
    there.put("later", &1).unwrap();

    // A new node stands in for the restarted process.
    let a = memory::builder(&network, "a").full_mesh(false).start().await.unwrap();
    let here = open(&a, &file).await.unwrap();
    assert_eq!((here.get("key-7"), here.get("key-1")), (Ok(Some(7)), Ok(Some(1))));
    assert_eq!((here.contains("short"), here.get("visits")), (false, Ok(Some(3_i64))));
    here.put("own", &1).unwrap();
    connect(&a, &b).await;
    a.ready().await;
    b.ready().await;
    assert_eq!((here.contains("key-1"), here.contains("later")), (false, true));
    assert_eq!(here.get("key-2"), Ok(Some("changed".to_owned())));
    until(DEADLINE, async || there.contains("own") && there.len() == here.len()).await.unwrap();
}

/// Goal: an unusable file is refused with an error that names it, and is left unchanged.
#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_is_torn_or_of_another_cache_is_refused() {
    let (network, folder) = (MemoryNetwork::default(), tempfile::tempdir().unwrap());
    let (file, a) = (folder.path().join("c.redb"), start(&network, "a").await);
    let cache = open(&a, &file).await.unwrap();
    cache.put("key", &1).unwrap();
    saved(&cache).await;
    let second = start(&network, "b").await;
    let refused = |opened: Result<Cache, CacheError>| match opened {
        Err(CacheError::Storage { path, why }) => {
            assert_eq!(path, file.display().to_string());
            why
        }
        other => panic!("{other:?}"),
    };
    assert!(refused(open(&second, &file).await).contains("already open"));
    cache.close().await.unwrap();
    let other = second.open_cache("other").stored_in(&file).await;
    assert_eq!(refused(other), "the file belongs to the cache \"c\"");

    let whole = std::fs::read(&file).unwrap();
    for (what, bytes) in
        [("torn", &whole[..whole.len() / 3]), ("other", b"no database"), ("empty", b"")]
    {
        std::fs::write(&file, bytes).unwrap();
        let why = refused(open(&a, &file).await);
        assert!(why.contains("move it away") && !why.contains('\n'), "{what}: {why}");
        assert_eq!(std::fs::read(&file).unwrap(), bytes, "{what}: the file must be unchanged");
    }
    std::fs::write(&file, whole).unwrap();
    assert_eq!(open(&a, &file).await.unwrap().get("key"), Ok(Some(1)));
    let nowhere = open(&second, &folder.path().join("none/c.redb")).await;
    assert!(matches!(nowhere, Err(CacheError::Storage { .. })));
}

/// Goal: whichever page is zeroed, no wrong data is read, and a refused file is left unchanged.
#[tokio::test(flavor = "multi_thread")]
async fn a_file_with_an_empty_page_is_refused_or_does_not_need_it() {
    let folder = tempfile::tempdir().unwrap();
    let (file, a) = (folder.path().join("c.redb"), start(&MemoryNetwork::default(), "a").await);
    let cache = open(&a, &file).await.unwrap();
    let value = |key: u8| vec![key; if key == 7 { 30_000 } else { 300 }];
    for key in 0..100 {
        cache.put_bytes(&[key], &value(key), None).unwrap();
    }
    cache.close().await.unwrap();
    let (whole, mut refused) = (std::fs::read(&file).unwrap(), 0);
    for page in 0..whole.len() / 4096 {
        let mut bytes = whole.clone();
        bytes[page * 4096..][..4096].fill(0);
        std::fs::write(&file, &bytes).unwrap();
        match open(&a, &file).await {
            Ok(cache) => {
                assert!(
                    (0..100).all(|key| cache.get_bytes(&[key]).as_deref() == Some(&value(key)))
                );
                cache.close().await.unwrap();
            }
            Err(CacheError::Storage { why, .. }) => {
                assert!(why.contains("move it away") && !why.contains('\n'), "{page}: {why}");
                assert!(
                    std::fs::read(&file).unwrap() == bytes,
                    "{page}: the file must be unchanged"
                );
                refused += 1;
            }
            Err(other) => panic!("{other}"),
        }
    }
    assert!(refused > 10, "{refused}");
}

/// Race: a `put` that runs concurrently with `close` is either saved in the file or refused.
// promise: cache.durable
#[tokio::test(flavor = "multi_thread")]
async fn what_is_put_while_a_cache_is_closed_is_saved() {
    let folder = tempfile::tempdir().unwrap();
    let (file, a) = (folder.path().join("c.redb"), start(&MemoryNetwork::default(), "a").await);
    for _ in 0..10 {
        let cache = open(&a, &file).await.unwrap();
        let writer = cache.clone();
        let write =
            move || (0_u32..).take_while(|number| writer.put("last", number).is_ok()).last();
        let writing = std::thread::spawn(write);
        until(DEADLINE, async || cache.get("last").unwrap() > Some(100_u32)).await.unwrap();
        cache.close().await.unwrap();
        let last = writing.join().unwrap();
        let cache = open(&a, &file).await.unwrap();
        assert_eq!(cache.take("last"), Ok(last));
        cache.close().await.unwrap();
    }
}

/// Goal: `confirm` also covers writes from before the cache was reopened from its file.
// promise: cache.confirm
#[tokio::test(flavor = "multi_thread")]
async fn what_was_written_before_a_restart_is_confirmed() {
    let (network, folder) = (MemoryNetwork::default(), tempfile::tempdir().unwrap());
    let (file, a) = (folder.path().join("c.redb"), start(&network, "a").await);
    let cache = open(&a, &file).await.unwrap();
    cache.put_all((0..20_000).map(|key| (key.to_string(), key))).unwrap();
    cache.close().await.unwrap();
    let (cache, b) = (open(&a, &file).await.unwrap(), start(&network, "b").await);
    let there = b.open_cache("c").await.unwrap();
    connect(&a, &b).await;
    cache.confirm(Confirm::Nodes(2), DEADLINE).await.unwrap();
    assert_eq!(there.len(), 20_000);
}

/// Goal: changes that `saved` has waited for survive a crash, and other users cannot read the file.
// promise: cache.saved: When `cache.saved()` returns, all earlier writes are in the file, even if the process is killed
// at that moment.
#[tokio::test(flavor = "multi_thread")]
async fn saved_entries_are_on_disk() {
    let folder = tempfile::tempdir().unwrap();
    let (file, a) = (folder.path().join("c.redb"), start(&MemoryNetwork::default(), "a").await);
    let cache = open(&a, &file).await.unwrap();
    for round in 1..20 {
        cache.put_all((0..round * 500).map(|key| (key.to_string(), round))).unwrap();
        if round % 2 == 0 {
            until(DEADLINE, async || cache.stats().unsaved == 0).await.unwrap();
        } else {
            cache.saved().await.unwrap();
        }
        // The copy is what a killed process would leave. The next save starts after 200 ms at the earliest, or has
        // nothing to write.
        let killed = folder.path().join(format!("{round}.redb"));
        std::fs::copy(&file, &killed).unwrap();
        let b = start(&MemoryNetwork::default(), "b").await;
        let left = open(&b, &killed).await.unwrap();
        assert_eq!((left.len(), left.get("0")), (round * 500, Ok(Some(round))));
    }
    #[cfg(unix)]
    {
        let mode = std::fs::metadata(&file).unwrap();
        assert_eq!(std::os::unix::fs::PermissionsExt::mode(&mode.permissions()) & 0o777, 0o600);
    }
    let none = a.open_cache("none").await.unwrap();
    assert_eq!(none.saved().await, Err(CacheError::NoFile("none".to_owned())));
}

/// Sequence: the file is damaged while in use, so that saves fail, possibly by panicking. Then the file is restored.
#[tokio::test(flavor = "multi_thread")]
async fn a_save_that_fails_loses_no_change() {
    let folder = tempfile::tempdir().unwrap();
    let (file, a) = (folder.path().join("c.redb"), start(&MemoryNetwork::default(), "a").await);
    let cache = open(&a, &file).await.unwrap();
    // Write more than the database caches in memory.
    for key in 0..4000_u32 {
        cache.put_bytes(&key.to_le_bytes(), &[1; 8000], None).unwrap();
    }
    saved(&cache).await;
    let whole = std::fs::read(&file).unwrap();
    std::fs::write(&file, vec![0; whole.len()]).unwrap();
    for key in 0..4000_u32 {
        cache.put_bytes(&key.to_le_bytes(), &[2], None).unwrap();
    }
    assert!(matches!(cache.saved().await, Err(CacheError::Storage { .. })));
    assert!(cache.stats().unsaved >= 4000);
    std::fs::write(&file, &whole).unwrap();
    saved(&cache).await;
    cache.close().await.unwrap();
    let cache = open(&a, &file).await.unwrap();
    assert_eq!((cache.len(), cache.iter().all(|entry| entry.bytes() == [2])), (4000, true));
}

/// Goal: saved data ends up at the configured path, even if the file is moved, removed or replaced.
// promise: cache.durable
#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_is_moved_is_made_again_and_one_of_others_stays() {
    let folder = tempfile::tempdir().unwrap();
    let (file, moved) = (folder.path().join("c.redb"), folder.path().join("moved.redb"));
    let (network, other) = (MemoryNetwork::default(), folder.path().join("other.redb"));
    let a = start(&network, "a").await;
    let cache = open(&a, &file).await.unwrap();
    for (number, what) in ["moved", "removed", "in use"].into_iter().enumerate() {
        cache.put(what, &number).unwrap();
        saved(&cache).await;
        std::fs::rename(&file, &moved).unwrap();
        if what == "removed" {
            std::fs::remove_file(&moved).unwrap();
        }
        cache.put(&format!("after {what}"), &number).unwrap();
        saved(&cache).await;
    }
    std::fs::remove_file(&file).unwrap();
    until(DEADLINE, async || file.exists())
        .await
        .expect("the file should be recreated even without writes");
    saved(&cache).await;
    // Open the same file by a different path.
    let around = folder.path().join("..").join(folder.path().file_name().unwrap()).join("c.redb");
    assert_eq!(open(&a, &around).await.unwrap().len(), cache.len());
    // Replace the file with an earlier copy. Changes must not be saved on top of it.
    std::fs::rename(&file, &other).unwrap();
    std::fs::rename(&moved, &file).unwrap();
    cache.put("last", &1).unwrap();
    let refused = cache.saved().await;
    assert!(matches!(refused, Err(CacheError::Storage { why, .. }) if why.contains("move that")));
    assert!(matches!(cache.clone().close().await, Err(CacheError::Storage { .. })));
    std::fs::rename(&file, &moved).unwrap();
    saved(&cache).await;
    // Do the same by overwriting the file that is in use.
    std::fs::copy(&moved, &file).unwrap();
    cache.put("very last", &1).unwrap();
    let _ = cache.saved().await;
    std::fs::remove_file(&file).unwrap();
    cache.close().await.unwrap();
    let b = start(&network, "b").await;
    assert_eq!(open(&b, &file).await.unwrap().len(), 8);
    assert_eq!(open(&a, &moved).await.unwrap().len(), 5);
}

/// Goal: a file belongs exclusively to one cache for as long as that cache is open, and the cache uses no other file.
#[tokio::test(flavor = "multi_thread")]
async fn a_file_has_one_cache() {
    let (network, folder) = (MemoryNetwork::default(), tempfile::tempdir().unwrap());
    let (file, a) = (folder.path().join("c.redb"), start(&network, "a").await);
    let (b, link) = (start(&network, "b").await, folder.path().join("link.redb"));
    #[cfg(unix)]
    std::os::unix::fs::symlink("c.redb", &link).unwrap();
    let cache = open(&a, if cfg!(unix) { &link } else { &file }).await.unwrap();
    assert!(file.exists(), "opening a symlink must create its target");
    for _ in 0..20 {
        let opened = open(&b, &file).await;
        assert!(matches!(opened, Err(CacheError::Storage { .. })), "{opened:?}");
    }
    // The same cache can be opened again, by any path to its file.
    open(&a, &file).await.unwrap();
    a.open_cache("c").await.unwrap();
    let other = folder.path().join("other.redb");
    assert!(matches!(open(&a, &other).await, Err(CacheError::Storage { .. })));
    a.open_cache("d").await.unwrap();
    let late = a.open_cache("d").stored_in(&other).await;
    assert!(matches!(late, Err(CacheError::Storage { .. })), "{late:?}");
    cache.close().await.unwrap();
    open(&b, &file).await.unwrap();
}

/// Goal: files of earlier builds are read completely. This file was written by the first build that stored caches.
// promise: cache.durable
#[tokio::test(flavor = "multi_thread")]
async fn the_first_format_is_read() {
    let (network, folder) = (MemoryNetwork::default(), tempfile::tempdir().unwrap());
    let file = folder.path().join("c.redb");
    let stored = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/durable/format-1.redb");
    if std::env::var_os("STARLINGS_WRITE_STORED").is_some() {
        let a = start(&network, "a").await;
        let cache = open(&a, &file).await.unwrap();
        cache.put("text", "value").unwrap();
        cache.put_bytes(b"bytes", &[1, 2, 3], None).unwrap();
        cache.increment("visits", 3).unwrap();
        cache.put_with_ttl("long", &1, Duration::from_secs(u64::from(u32::MAX))).unwrap();
        cache.put("gone", &1).unwrap();
        cache.remove("gone");
        cache.close().await.unwrap();
        std::fs::copy(&file, stored).unwrap();
    }
    std::fs::copy(stored, &file).unwrap();
    let cache = open(&start(&network, "b").await, &file).await.unwrap();
    assert_eq!(cache.keys(), ["bytes", "long", "text", "visits"]);
    assert_eq!(cache.get("text"), Ok(Some("value".to_owned())));
    assert_eq!(cache.get_bytes(b"bytes").as_deref(), Some(&[1, 2, 3][..]));
    assert_eq!((cache.get("visits"), cache.get("long")), (Ok(Some(3_i64)), Ok(Some(1))));
}

/// Goal: if the disk is full when a cache is first opened, no partial file is left that would be refused later.
/// Method: as in [`a_full_disk_is_waited_for`].
#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_is_full_at_first_leaves_no_file() {
    let name = "durable::a_disk_that_is_full_at_first_leaves_no_file";
    if let Some(file) = std::env::var_os(LIMITED) {
        let a = start(&MemoryNetwork::default(), "a").await;
        let opened = open(&a, std::path::Path::new(&file)).await;
        assert!(matches!(opened, Err(CacheError::Storage { .. })), "{opened:?}");
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("c.redb");
    for blocks in ["1", "4", "8", "16", "30"] {
        let limited = "trap '' XFSZ; ulimit -S -f \"$2\"; exec \"$0\" --exact \"$1\"";
        let mut child = std::process::Command::new("sh");
        child.args(["-c", limited]).arg(std::env::current_exe().unwrap()).args([name, blocks]);
        assert!(child.env(LIMITED, &file).output().unwrap().status.success(), "{blocks}");
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0, "{blocks}");
    }
    open(&start(&MemoryNetwork::default(), "b").await, &file).await.unwrap();
}

/// The environment variable that passes the file's path to the child process with the full disk.
const LIMITED: &str = "STARLINGS_LIMITED";

/// Goal: a full disk loses nothing, and changes are saved once there is space again.
/// Method: the test runs itself in a child process with a file size limit, and later lifts the limit.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_is_waited_for() {
    let name = "durable::a_full_disk_is_waited_for";
    if let Some(file) = std::env::var_os(LIMITED) {
        return fill(std::path::Path::new(&file)).await;
    }
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("c.redb");
    // Blocks of 512 or 1024 bytes.
    let limited = "trap '' XFSZ; ulimit -S -f 4000; exec \"$0\" --exact \"$1\" --nocapture";
    let mut child = std::process::Command::new("sh")
        .args(["-c", limited])
        .arg(std::env::current_exe().unwrap())
        .arg(name)
        .env(LIMITED, &file)
        .stdout(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    let output = std::io::BufReader::new(child.stdout.take().unwrap());
    let mut lines = std::io::BufRead::lines(output);
    assert!(lines.any(|line| line.unwrap().contains("the disk is full")));
    let lifted = std::process::Command::new("prlimit")
        .args([format!("--pid={}", child.id()), "--fsize=unlimited".to_owned()])
        .status();
    assert!(lifted.unwrap().success());
    assert!(lines.any(|line| line.unwrap().contains("all is saved")));
    assert!(child.wait().unwrap().success());
    let cache = open(&start(&MemoryNetwork::default(), "b").await, &file).await.unwrap();
    assert_eq!(cache.len(), 20);
}

async fn fill(file: &std::path::Path) {
    let a = start(&MemoryNetwork::default(), "a").await;
    let cache = open(&a, file).await.unwrap();
    for number in 0..20_u8 {
        cache.put_bytes(&[number], &vec![number; 1 << 20], None).unwrap();
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let is_full = async || {
        let saved = cache.saved().await;
        matches!(saved, Err(CacheError::Storage { .. })) && cache.stats().unsaved > 0
    };
    until(DEADLINE, is_full).await.unwrap();
    // The cache refuses to close while it has unsaved changes.
    assert!(matches!(cache.clone().close().await, Err(CacheError::Storage { .. })));
    println!("the disk is full");
    assert_eq!(cache.len(), 20);
    saved(&cache).await;
    println!("all is saved");
    a.shutdown().await;
}
