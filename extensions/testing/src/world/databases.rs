//! The databases of a world and their faults. They exist only if `starlings` has the feature `tables`.

use starlings::internal::testing::if_tables;

if_tables!({
    use starlings::Node;

    use super::World;
    use super::faults::names;
    pub(super) use crate::database::Databases;
    use crate::database::{DatabaseFault, SimulatedDatabase};

    /// Simulated databases.
    impl World {
        /// Connects to the world's database. A startup function passes the result to `store` on its builder, in place of Postgres
        /// or Redis.
        ///
        /// The database is empty when the run begins, and outlasts all faults. Partitions between nodes do not affect it, but
        /// [`World::break_database`] does.
        #[must_use]
        pub fn database(&self) -> SimulatedDatabase {
            self.0.databases.connect(0)
        }

        /// Creates a further, empty database, for example to give one node the wrong one.
        #[must_use]
        pub fn new_database(&self) -> SimulatedDatabase {
            self.0.databases.connect(self.0.databases.add())
        }

        /// Disturbs the requests of these nodes to their database, until [`World::heal`]. List all nodes for an outage of the
        /// database itself.
        ///
        /// The fault replaces a node's earlier one, and outlasts a restart of the node.
        #[track_caller]
        pub fn break_database(&self, nodes: &[&Node], fault: DatabaseFault) {
            for node in nodes {
                self.member(node);
                self.0.databases.set_fault(node.name().clone(), fault);
            }
            self.note(format_args!("break the database for {}: {fault:?}", names(nodes)));
        }

        /// Restarts the server of each database, which takes no time. Saved states stay, and requests that are on their way are
        /// lost. All locks and strong names are lost too, and none is granted for 11 s.
        pub fn restart_database(&self) {
            self.0.databases.restart();
            self.note("restart the database");
        }
    }
} else {
    use crate::random::Random;

    /// Without tables, no node can use a database, so a world has none.
    pub(super) struct Databases;

    impl Databases {
        pub(super) const fn new(_: Random) -> Self {
            Self
        }

        pub(super) const fn heal(&self) {}
    }
});
