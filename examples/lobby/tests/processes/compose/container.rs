//! One replica, with its own network, host name and mounts, as Docker would run the image.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use super::files;
use super::network::{Family, Network};
use crate::programs::Process;

/// Docker's host names are twelve hexadecimal digits, so some look like numbers.
const HOST_NAMES: [&str; 3] = ["f3a9c1d27b40", "0b5e77c2d913", "482915730164"];

const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Runs in the new namespaces, in the project's folder. Its mounts are private, and the secret keeps its owner and mode.
const SETUP: &str = r#"
    built=$1 program=$2 secret_file=$3 secret=$4 root_mode=$5
    shift 5
    hostname "$HOSTNAME"
    # This file may be a link into /run.
    resolv_conf=$(readlink -f /etc/resolv.conf)
    mount -t tmpfs -o mode=755 tmpfs /run
    mount -t tmpfs -o mode=755 tmpfs "$(dirname "$program")"
    place() { [ -e "$2" ] || install -D /dev/null "$2"; mount --bind "$1" "$2"; }
    place resolv.conf "$resolv_conf"
    place "hosts-$HOSTNAME" /etc/hosts
    place "$secret_file" "/run/secrets/$secret"
    place "$built" "$program"
    mount -o "remount,bind,$root_mode" /
    cd /
    exec "$@"
"#;

pub struct Container(pub Process);

impl Container {
    /// Starts the replica with this number, from 1 on. It logs to the file `log-NUMBER` in `folder`.
    pub fn start(network: &Network, replica: usize, folder: &Path) -> Self {
        let (host, address) = (HOST_NAMES[replica - 1], network.family.address(replica));
        let hosts = format!("127.0.0.1 localhost\n::1 localhost\n{address} {host}\n");
        write_for_all_users(&folder.join(format!("hosts-{host}")), &hosts);
        if !folder.join("resolv.conf").exists() {
            write_for_all_users(&folder.join("resolv.conf"), &network.resolv_conf());
        }

        let words = files::command();
        let mut command = Command::new("ip");
        command.args(["netns", "exec", network.namespace(replica)]);
        command.args(["unshare", "--uts", "--mount", "sh", "-ec", SETUP, "setup"]);
        command.args([
            env!("CARGO_BIN_EXE_lobby"),
            &words[0],
            files::secret_file(),
            files::secret(),
        ]);
        command.arg(if files::is_read_only() { "ro" } else { "rw" });
        command.args(files::as_user()).args(&words);

        command.env_clear().env("PATH", PATH).env("HOSTNAME", host);
        for (name, value) in files::variables() {
            // The Compose file's comment asks for this change.
            match network.family {
                Family::V4 => command.env(name, value),
                Family::V6 => command.env(name, value.replace("0.0.0.0", "[::]")),
            };
        }

        let log = folder.join(format!("log-{replica}"));
        let log = File::options().create(true).append(true).open(log).unwrap();
        command.current_dir(folder).stdout(log.try_clone().unwrap()).stderr(log);
        Self(Process(command.spawn().unwrap()))
    }

    /// Runs the Compose file's health check in the container, and returns its output if it fails.
    pub fn check_health(&mut self) -> Result<(), String> {
        let Self(Process(child)) = self;
        assert_eq!(child.try_wait().unwrap(), None, "the replica has exited");

        let mut command = Command::new("nsenter");
        command.args(["--net", "--uts", "--mount", "--target", &child.id().to_string()]);
        command.args(files::as_user()).args(files::health_check());
        let output = command.env_clear().env("PATH", PATH).output().unwrap();
        if output.status.success() { Ok(()) } else { Err(format!("{output:?}")) }
    }
}

fn write_for_all_users(path: &Path, text: &str) {
    fs::write(path, text).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o644)).unwrap();
}
