//! Servers on the loopback interface, which are killed when they are dropped.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use parking_lot::Mutex;
use starlings::until;
pub(crate) use starlings_fixtures::free_address;
use starlings_fixtures::{DEADLINE, skip};
use starlings_postgres::Postgres;
use tempfile::TempDir;
use tokio_postgres::{Client, NoTls};

pub(crate) const PASSWORD: &str = "s3cret";

pub(crate) struct PostgresServer {
    pub(crate) address: SocketAddr,
    folder: TempDir,
    programs: PathBuf,
}

/// PgBouncer or Redis.
pub(crate) struct Process {
    pub(crate) address: SocketAddr,
    command: Mutex<Command>,
    child: Mutex<Child>,
    _folder: TempDir,
}

pub(crate) fn url(address: SocketAddr) -> String {
    format!("postgres://postgres:{PASSWORD}@{address}/postgres")
}

pub(crate) async fn client(address: SocketAddr) -> Result<Client, tokio_postgres::Error> {
    let (client, connection) = tokio_postgres::connect(&url(address), NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

impl PostgresServer {
    /// Starts a server whose schema is migrated.
    pub(crate) async fn start() -> Option<Self> {
        let server = Self::start_empty().await?;
        server.store().migrate().await.unwrap();
        Some(server)
    }

    pub(crate) async fn start_empty() -> Option<Self> {
        let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
        let folders = versions
            .map(|version| version.path().join("bin"))
            .filter(|it| it.join("initdb").exists());
        let programs = chosen_programs()
            .or_else(|| folders.max())
            .or_else(|| Some(find("initdb")?.parent()?.to_owned()))?;
        let server = Self { address: free_address(), folder: folder(), programs };
        server.write("password", PASSWORD);
        server.run("initdb", "--no-sync --auth=md5 --username=postgres --pwfile=password --locale=C --encoding=UTF8 data").await;
        // SCRAM takes long in a build without optimization.
        server.configure("max_connections = 400\npassword_encryption = md5");
        server.boot().await;
        Some(server)
    }

    /// Starts a standby that replicates from this address.
    pub(crate) async fn standby(&self, primary: SocketAddr) -> Self {
        let standby =
            Self { address: free_address(), folder: folder(), programs: self.programs.clone() };
        standby
            .run("pg_basebackup", &format!("-d {} -D data -R -c fast --no-sync", url(primary)))
            .await;
        standby.boot().await;
        standby
    }

    pub(crate) fn store(&self) -> Postgres {
        Postgres::new(&url(self.address)).unwrap()
    }

    pub(crate) async fn client(&self) -> Client {
        client(self.address).await.unwrap()
    }

    pub(crate) async fn number(&self, query: &str) -> i64 {
        self.client().await.query_one(query, &[]).await.unwrap().get(0)
    }

    /// Writes a file that only the server can read, and returns its path.
    pub(crate) fn write(&self, name: &str, text: &str) -> PathBuf {
        write_private(self.folder.path(), name, text)
    }

    /// The settings apply from the next start.
    pub(crate) fn configure(&self, settings: &str) {
        let path = self.folder.path().join("data/postgresql.conf");
        fs::write(&path, format!("{}\n{settings}\n", fs::read_to_string(&path).unwrap())).unwrap();
    }

    pub(crate) async fn boot(&self) {
        self.configure(&format!(
            "port = {}\nlisten_addresses = '127.0.0.1'\nunix_socket_directories = ''",
            self.address.port()
        ));
        self.run("pg_ctl", "start -D data -l log").await;
    }

    pub(crate) async fn kill(&self) {
        self.run("pg_ctl", "stop -D data -m immediate").await;
    }

    pub(crate) async fn run(&self, program: &str, arguments: &str) {
        let output =
            tokio::process::Command::from(self.command(program, arguments)).output().await.unwrap();
        let log = fs::read_to_string(self.folder.path().join("log")).unwrap_or_default();
        assert!(
            output.status.success(),
            "{program} {arguments}: {}{log}",
            String::from_utf8_lossy(&output.stderr)
        );
    }

    fn command(&self, program: &str, arguments: &str) -> Command {
        let mut command = unprivileged(&self.programs.join(program), self.folder.path());
        command.args(arguments.split(' '));
        command
    }
}

impl Drop for PostgresServer {
    fn drop(&mut self) {
        let _ = self.command("pg_ctl", "stop -D data -m immediate").output();
    }
}

impl Process {
    /// Starts PgBouncer in transaction mode, with fewer connections to the server than it has clients.
    pub(crate) async fn pgbouncer(server: SocketAddr) -> Option<Self> {
        let (program, address, folder) = (find("pgbouncer")?, free_address(), folder());
        write_private(folder.path(), "users", &format!("\"postgres\" \"{PASSWORD}\"\n"));
        let settings = format!(
            "[databases]\npostgres = host=127.0.0.1 port={}\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {}\nunix_socket_dir =\n\
            auth_type = md5\nauth_file = users\npool_mode = transaction\nmax_client_conn = 400\ndefault_pool_size = 5\nserver_login_retry = 1\n",
            server.port(),
            address.port()
        );
        write_private(folder.path(), "pgbouncer.ini", &settings);
        let mut command = unprivileged(&program, folder.path());
        command.arg("pgbouncer.ini");
        Some(Self::start(command, address, folder).await)
    }

    pub(crate) async fn durable_redis() -> Option<Self> {
        Self::redis("--appendonly yes --appendfsync always").await
    }

    pub(crate) async fn redis(options: &str) -> Option<Self> {
        let (address, folder) = (free_address(), folder());
        let mut command = Command::new(find("redis-server")?);
        command.current_dir(folder.path()).args(["--bind", "127.0.0.1", "--save", "", "--port"]);
        command.arg(address.port().to_string()).args(options.split_whitespace());
        Some(Self::start(command, address, folder).await)
    }

    async fn start(mut command: Command, address: SocketAddr, folder: TempDir) -> Self {
        let child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        let process = Self {
            address,
            command: Mutex::new(command),
            child: Mutex::new(child),
            _folder: folder,
        };
        process.listens().await;
        process
    }

    pub(crate) async fn restart(&self) {
        self.kill();
        *self.child.lock() = self.command.lock().spawn().unwrap();
        self.listens().await;
    }

    async fn listens(&self) {
        until(DEADLINE, async || tokio::net::TcpStream::connect(self.address).await.is_ok())
            .await
            .unwrap();
    }

    fn kill(&self) {
        let mut child = self.child.lock();
        let _ = child.kill().and_then(|()| child.wait());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A folder with other builds of the servers, as `.ci/long` installs them.
fn chosen_programs() -> Option<PathBuf> {
    std::env::var_os("STARLINGS_SERVERS").map(PathBuf::from)
}

/// Reports the test as skipped if the program is not installed.
fn find(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = chosen_programs()
        .into_iter()
        .chain(std::env::split_paths(&path))
        .chain(["/usr/sbin".into()]);
    let found = folders.map(|folder| folder.join(program)).find(|it| it.exists());
    if found.is_none() {
        skip(format!("the program {program} is not installed"));
    }
    found
}

/// PostgreSQL and PgBouncer refuse to run as root.
fn server_user() -> Option<nix::unistd::User> {
    nix::unistd::geteuid()
        .is_root()
        .then(|| nix::unistd::User::from_name("nobody").unwrap().unwrap())
}

fn give_to_server(path: &Path) {
    if let Some(user) = server_user() {
        std::os::unix::fs::chown(path, Some(user.uid.as_raw()), Some(user.gid.as_raw())).unwrap();
    }
}

fn folder() -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    give_to_server(folder.path());
    folder
}

fn write_private(folder: &Path, name: &str, text: &str) -> PathBuf {
    use std::os::unix::fs::PermissionsExt as _;
    let path = folder.join(name);
    fs::write(&path, text).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    give_to_server(&path);
    path
}

fn unprivileged(program: &Path, folder: &Path) -> Command {
    use std::os::unix::process::CommandExt as _;
    let mut command = Command::new(program);
    command.current_dir(folder);
    if let Some(user) = server_user() {
        command.uid(user.uid.as_raw()).gid(user.gid.as_raw());
    }
    command
}
