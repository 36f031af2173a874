//! Makes the tables file of a new Raft group from a backup.
//!
//! A restore keeps the roster unless it is for another cluster, since the configured lists may still name a dead voter.
//!
//! The new log begins at the wall clock. A fixed jump would give two restores of one backup the same versions.
//! Microseconds outrun any log that is saved to a disk, and stay below 2⁵³, so a version still fits a JSON number. As
//! for fencing tokens, the clock must not have been set back.

use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use starlings_replication::disk::{self, Failure};
use starlings_runtime::NodeId;
use starlings_runtime::internal::services::Platform;

use super::format::{self, Contents, Decoder, Header};
use super::{BackupSummary, Fault, backup_error};
use crate::config::TablesConfig;
use crate::error::TableError;
use crate::file;
use crate::proto::roster::ROSTER;
use crate::proto::wire::{Config, Group, Head, Position, Sessions, first_index};
use crate::proto::{Identity, member_id};
use crate::replica::effects::micros;
use crate::temporary::Temporary;

/// Why an existing tables file is refused.
const EXISTS: &str = "the file already exists, and a restore never replaces a tables file: stop the node and move the file away";

/// Whose backups a restore accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Accept {
    SameCluster,
    AnyCluster,
}

/// A restore whose arguments agree with each other.
#[derive(Debug)]
struct Restore {
    backup: PathBuf,
    tables_file: PathBuf,
    node: NodeId,
    list: Vec<NodeId>,
    accept: Accept,
    platform: Platform,
}

impl TablesConfig {
    /// Creates the tables file of this configuration from a [backup](crate::Tables::backup). Call it before the node named
    /// `node` starts, and while no other node of the cluster runs. If root calls it, the file gets the owner of its
    /// folder. Needs the feature `durable`.
    ///
    /// The node starts as the only voter of a new Raft group. Start the other nodes without tables files; they copy the rows
    /// and get their votes. Fencing tokens have a later epoch than those from before the backup. New row versions
    /// continue from the clock's microseconds, so none equals a version that was read before the restore.
    ///
    /// A list that [`set_voters`](crate::Tables::set_voters) has set before the backup still overrides the lists that it has
    /// replaced. A node of the old Raft group [halts](crate::HaltReason::Superseded) when it connects to the new one.
    ///
    /// Only the voter whose name sorts first can restore, because a restore on several voters would create several Raft
    /// groups. Without a list of voters, that rule applies to the backup's list if `node` is on it.
    ///
    /// The backup may come from any node, but a copy of a tables file is refused. The epoch of the tokens comes from this
    /// machine's clock, so they exceed those of a later `reform` or restore only if the clocks are right.
    ///
    /// ```
    /// # async fn f() -> Result<(), starlings_tables::TableError> {
    /// use starlings_tables::TablesConfig;
    ///
    /// let config = TablesConfig::voters(["shop@h1", "shop@h2", "shop@h3"]).stored_in("shop.tables");
    /// config.restore("shop@h1", "shop.backup").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// - `Backup` if the backup fails [verification](crate::verify_backup), if it is of another cluster, if `node` is not the
    ///   first voter, if the backup has voters and this configuration has none, or if this configuration has no file.
    /// - `Storage` if the tables file exists already, or cannot be written.
    /// - `BadList`.
    ///
    /// No partial tables file is left, and an existing one is unchanged.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    ///
    /// # Cancel safety
    /// Dropping the future removes the temporary file. The tables file is then either complete or absent.
    pub async fn restore(
        &self,
        node: impl AsRef<str>,
        backup: impl AsRef<Path>,
    ) -> Result<BackupSummary, TableError> {
        self.plan_restore(node.as_ref(), backup.as_ref(), Accept::SameCluster)?.run().await
    }

    /// Like [`restore`](Self::restore), but also accepts a backup of another cluster: one whose list of voters has no name
    /// in common with this list. Use it to rename all nodes, or to fill a test cluster or a node without a list.
    ///
    /// The new cluster ignores earlier calls of `set_voters`, and halts no node of the backup's cluster.
    ///
    /// # Errors
    /// The other errors of [`restore`](Self::restore).
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub async fn restore_from_other_cluster(
        &self,
        node: impl AsRef<str>,
        backup: impl AsRef<Path>,
    ) -> Result<BackupSummary, TableError> {
        self.plan_restore(node.as_ref(), backup.as_ref(), Accept::AnyCluster)?.run().await
    }

    fn plan_restore(
        &self,
        node: &str,
        backup: &Path,
        accept: Accept,
    ) -> Result<Restore, TableError> {
        let list = self.list()?;
        let node: NodeId = node
            .parse()
            .map_err(|why| backup_error(backup, format!("invalid node name {node:?}: {why}")))?;
        if let Some(first) = list.first().filter(|first| **first != node) {
            return Err(not_first_voter(backup, first.as_ref(), &node));
        }
        let no_file = "a restore needs a tables file: call `stored_in` on the configuration";
        let tables_file = self.path.clone().ok_or_else(|| backup_error(backup, no_file))?;
        let platform = Platform::current();
        Ok(Restore { backup: backup.to_owned(), tables_file, node, list, accept, platform })
    }
}

impl Restore {
    async fn run(self) -> Result<BackupSummary, TableError> {
        let restore = Arc::new(self);
        let verified = restore.blocking(|it| Ok(format::verify(&it.backup)?)).await?;
        match restore.accept {
            Accept::SameCluster => restore.check_cluster(&verified.header.voters)?,
            Accept::AnyCluster => restore.check_former_voter(&verified.header.voters)?,
        }
        let temporary = restore.blocking(Self::create_temporary).await?;
        let _guard = temporary.cancel_guard();
        restore.blocking(move |it| it.write(temporary, &verified).map(|()| verified.summary)).await
    }

    /// Runs a step on a blocking thread. The step fails with a [`Fault`] if the backup is to blame.
    async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        step: impl FnOnce(&Self) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, TableError> {
        let restore = Arc::clone(self);
        let done = self.platform.spawn_blocking(move || step(&restore)).await;
        done.map_err(|error| backup_error(&self.backup, error))?.map_err(|why| {
            match why.downcast::<Fault>() {
                Ok(fault) => backup_error(&self.backup, fault),
                Err(why) => {
                    TableError::Storage { path: self.tables_file.clone(), why: why.to_string() }
                }
            }
        })
    }

    /// Nothing tells two nodes without a list of voters apart, so they count as the same cluster.
    fn check_cluster(&self, theirs: &[String]) -> Result<(), TableError> {
        let ours: Vec<_> = self.list.iter().map(ToString::to_string).collect();
        if ours == theirs || ours.iter().any(|name| theirs.contains(name)) {
            return Ok(());
        }
        if ours.is_empty() {
            let why = format!(
                "the backup is of a cluster with voters, but the restore has no list of voters: pass --tables {}, or use `TablesConfig::voters`",
                theirs.join(",")
            );
            return Err(backup_error(&self.backup, why));
        }
        let why = format!(
            "the backup is of another cluster, because its voters [{}] have no name in common with [{}]: to restore it anyway, call `restore_from_other_cluster` or pass --other-cluster",
            theirs.join(", "),
            ours.join(", ")
        );
        Err(backup_error(&self.backup, why))
    }

    /// A voter of the backup that restores without a list may still be started with the backup's list, which is sorted.
    fn check_former_voter(&self, theirs: &[String]) -> Result<(), TableError> {
        match theirs.split_first() {
            Some((first, others))
                if self.list.is_empty() && others.contains(&self.node.to_string()) =>
            {
                Err(not_first_voter(&self.backup, first, &self.node))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn create_temporary(&self) -> Result<Temporary, Failure> {
        let target = disk::place_of(&self.tables_file)?;
        if target.try_exists()? {
            return Err(EXISTS.into());
        }
        let (temporary, file) = Temporary::create(target, self.platform.random())?;
        give_to_folder_owner(&file, temporary.target());
        Ok(temporary)
    }

    fn write(&self, temporary: Temporary, verified: &Contents) -> Result<(), Failure> {
        let (identity, head) = self.new_group(&verified.header);
        let mut decoder = Decoder::new(format::open(&self.backup)?)?;
        file::create(temporary.path(), &self.node, identity, head, |insert| {
            while let Some((table, row)) = decoder.next_row()? {
                if table != ROSTER || self.accept == Accept::SameCluster {
                    insert(table, &row)?;
                }
            }
            if decoder.finish()? != *verified {
                return Err(Fault::Damaged("it has changed during the restore").into());
            }
            Ok(())
        })?;
        match temporary.create_target() {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Err(EXISTS.into()),
            created => Ok(created?),
        }
    }

    /// Returns the state of the only member of a new group.
    fn new_group(&self, header: &Header) -> (Identity, Head) {
        let random = || self.platform.random();
        let id = member_id(&self.node, random());
        // With another family, no survivor of the old group takes the new one for a reform, and gives up its later rows.
        let began = micros(self.platform.wall_clock()).max(header.group.began).saturating_add(1);
        // The salt makes such a survivor halt instead, unless it belongs to another cluster.
        let salt = match self.accept {
            Accept::SameCluster => header.group.successor_salt(random()),
            Accept::AnyCluster => random(),
        };
        let group = Group { family: random(), began, salt };
        // The log begins after a snapshot, so that nodes that join get the snapshot.
        let last = Position { term: 1, index: first_index(began, header.index) };
        let head = Head {
            last,
            config: Config { voters: vec![id], ..Config::default() },
            // A group in which no session has begun counts as blank, and would be given up for an empty one.
            sessions: Sessions { begun: 1, ..Sessions::default() },
            tables: header.tables.clone(),
        };
        (Identity { id, group, term: last.term, vote: None, saves: 1 }, head)
    }
}

/// Lets a service open the file that root has restored for it. Any other user lacks the right, and keeps the file.
#[cfg(unix)]
fn give_to_folder_owner(file: &File, path: &Path) {
    use std::os::unix::fs::{MetadataExt as _, fchown};
    if let Some(Ok(folder)) = path.parent().map(Path::metadata) {
        let _ = fchown(file, Some(folder.uid()), Some(folder.gid()));
    }
}

#[cfg(not(unix))]
const fn give_to_folder_owner(_: &File, _: &Path) {}

fn not_first_voter(backup: &Path, first: &str, node: &NodeId) -> TableError {
    let why = format!(
        "only {first}, the first voter in sorted order, can restore, because a restore on several voters would create several Raft groups: restore on {first}, and start {node} without a tables file"
    );
    backup_error(backup, why)
}
