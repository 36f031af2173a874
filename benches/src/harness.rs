//! Runs rounds of measurements, each in a new process. The subjects alternate, in a different order each round, so that
//! other load on the machine affects all of them equally.

use std::io::Read;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use crate::NO_SUCH_WORKLOAD;
use crate::child::Result;
use crate::erlang_nodes::{self, Distribution};
use crate::figure::Figure;
use crate::subjects::{Subject, program};
use crate::workload::{Bench, Workload};

const ROUNDS: usize = 5;
const ROUNDS_QUICK: usize = 3;

/// A measurement that takes longer is killed and counts as failed. The longest, `cache_wait_10m`, takes two minutes.
const MEASUREMENT_MAX: Duration = Duration::from_secs(300);

/// How often the harness polls whether a measurement has finished.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// The results of one subject in one workload.
pub struct Row {
    pub subject: Subject,
    pub runs: Vec<f64>,
    /// The secondary metrics of all rounds, by name.
    pub beside: Vec<(String, Vec<f64>)>,
    has_failed: bool,
}

impl Row {
    pub fn median(&self) -> f64 {
        median(&self.runs)
    }

    /// The median of the secondary metric with this name.
    pub fn median_beside(&self, name: &str) -> Option<f64> {
        let (_, runs) = self.beside.iter().find(|(known, _)| known == name)?;
        Some(median(runs))
    }

    fn add(&mut self, figure: Figure) {
        self.runs.push(figure.value);
        for (name, value) in figure.beside {
            match self.beside.iter_mut().find(|(known, _)| *known == name) {
                Some((_, runs)) => runs.push(value),
                None => self.beside.push((name, vec![value])),
            }
        }
    }
}

fn median(runs: &[f64]) -> f64 {
    let mut runs = runs.to_vec();
    runs.sort_by(f64::total_cmp);
    runs.get(runs.len() / 2).copied().unwrap_or(f64::NAN)
}

/// The command-line options for the measurements.
#[derive(Clone, Default)]
pub struct Plan {
    pub quick: bool,
    pub rounds: Option<NonZeroUsize>,
    /// The subjects to compare Starlings with, or `None` for all.
    pub subjects: Option<Vec<Subject>>,
    /// Another build of this program, whose Starlings is measured as a further subject.
    pub before: Option<PathBuf>,
}

impl Plan {
    fn subjects_of(&self, workload: &Workload) -> Vec<Subject> {
        let mut subjects = workload.subjects.to_vec();
        if let Some(wanted) = &self.subjects {
            let is_compared = |subject| {
                wanted
                    .iter()
                    .any(|other| workload.ours_for(*other) == subject)
            };
            subjects.retain(|subject| {
                *subject == Subject::Starlings || wanted.contains(subject) || is_compared(*subject)
            });
        }
        subjects.extend(self.before.as_ref().map(|_| Subject::Before));
        subjects
    }
}

pub struct Harness {
    plan: Plan,
    left_out: Vec<Subject>,
    /// The executables of the subjects that have their own.
    programs: Vec<(Subject, PathBuf)>,
    /// The workloads that the build of `--before` has, if it lists them.
    workloads_before: Option<Vec<String>>,
    failures: usize,
}

impl Harness {
    /// Finds out which subjects this machine can run, and reports those that it cannot.
    pub fn prepare(plan: Plan, selected: &[&Workload]) -> Result<Self> {
        let wanted = |subject: &Subject| {
            selected
                .iter()
                .any(|workload| plan.subjects_of(workload).contains(subject))
        };
        let mut harness = Self {
            plan: plan.clone(),
            left_out: Vec::new(),
            programs: plan
                .before
                .iter()
                .map(|it| (Subject::Before, it.clone()))
                .collect(),
            workloads_before: plan.before.as_deref().and_then(workloads_of),
            failures: 0,
        };
        if wanted(&Subject::Erlang) && !is_installed("erl") {
            harness.leave_out(Subject::Erlang, "there is no `erl` on the PATH");
        }
        if wanted(&Subject::ErlangTls) && !erlang_nodes::is_installed(Distribution::Tls) {
            let why =
                "there is no `erl` with the application `ssl`; Debian's package is `erlang-ssl`";
            harness.leave_out(Subject::ErlangTls, why);
        }
        if wanted(&Subject::Etcd) && !is_installed("etcd") {
            let why = "there is no `etcd` on the PATH; Debian's package is `etcd-server`";
            harness.leave_out(Subject::Etcd, why);
        }
        for subject in program::SUBJECTS.into_iter().filter(wanted) {
            match program::build(subject) {
                Ok(program) => harness.programs.push((subject, program)),
                Err(error) => harness.leave_out(subject, &error.to_string()),
            }
        }
        Ok(harness)
    }

    fn leave_out(&mut self, subject: Subject, why: &str) {
        eprintln!("the rows of {} are left out: {why}", subject.name());
        self.left_out.push(subject);
    }

    /// The number of measurements that have failed so far.
    pub fn failures(&self) -> usize {
        self.failures
    }

    /// Runs all rounds of one workload. A subject that fails is skipped in later rounds.
    pub fn run(&mut self, workload: &Workload) -> Vec<Row> {
        let mut subjects = self.plan.subjects_of(workload);
        if let Some(known) = &self.workloads_before
            && !known.iter().any(|name| name == workload.name)
        {
            eprintln!("the build of --before has no workload {}", workload.name);
            subjects.retain(|subject| *subject != Subject::Before);
        }
        let subjects = subjects
            .iter()
            .filter(|subject| !self.left_out.contains(subject));
        let mut rows: Vec<Row> = subjects
            .map(|subject| Row {
                subject: *subject,
                runs: Vec::new(),
                beside: Vec::new(),
                has_failed: false,
            })
            .collect();
        let rounds = match (workload.bench, self.plan.rounds) {
            // This workload takes a minute and a half, and its result does not vary.
            (Bench::CacheIdle, _) => 1,
            (_, Some(rounds)) => rounds.get(),
            _ if self.plan.quick => ROUNDS_QUICK,
            _ => ROUNDS,
        };
        for stride in strides(rows.len()).take(rounds) {
            for step in 0..rows.len() {
                let at = step * stride % rows.len();
                let subject = rows[at].subject;
                if rows[at].has_failed {
                    continue;
                }
                match self.measure(workload, subject) {
                    Ok(figure) => rows[at].add(figure),
                    Err(error) => {
                        eprintln!("{} of {} failed: {error}", workload.name, subject.name());
                        rows[at].has_failed = true;
                        self.failures += 1;
                    }
                }
            }
        }
        rows.retain(|row| !row.has_failed);
        rows
    }

    fn measure(&self, workload: &Workload, subject: Subject) -> Result<Figure> {
        let own = self.programs.iter().find(|(of, _)| *of == subject);
        let program = match own {
            Some((_, program)) => program.clone(),
            None => std::env::current_exe()?,
        };
        let subject = if subject == Subject::Before {
            Subject::Starlings
        } else {
            subject
        };
        let count = workload.count(subject, self.plan.quick).to_string();
        let mut command = Command::new(program);
        command.args(["measure", workload.name, subject.name(), &count]);
        let mut child = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()?;
        wait(&mut child)?;
        let mut printed = String::new();
        child
            .stdout
            .take()
            .ok_or("no standard output")?
            .read_to_string(&mut printed)?;
        Figure::parse(&printed)
    }
}

fn is_installed(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|folder| folder.join(program).is_file())
}

/// Returns the workloads of another build of this program, which lists them when it is asked for an unknown one.
fn workloads_of(program: &Path) -> Option<Vec<String>> {
    let output = Command::new(program).args(["--only", "?"]).output().ok()?;
    let printed = String::from_utf8(output.stderr).ok()?;
    let (_, names) = printed.trim_end().split_once(NO_SUCH_WORKLOAD)?;
    Some(names.split(", ").map(str::to_owned).collect())
}

/// Each round steps through the subjects with a different stride, so that each subject gets a different predecessor. The
/// machine is slower after a subject that has kept it busy for seconds.
fn strides(subjects: usize) -> impl Iterator<Item = usize> {
    let visits_all =
        move |stride: &usize| (1..subjects).all(|step| !(step * stride).is_multiple_of(subjects));
    (1..=subjects).filter(visits_all).cycle()
}

fn wait(child: &mut Child) -> Result<()> {
    let start = Instant::now();
    loop {
        match child.try_wait()? {
            Some(status) if status.success() => return Ok(()),
            Some(status) => return Err(status.to_string().into()),
            None if start.elapsed() < MEASUREMENT_MAX => thread::sleep(LOOK_EVERY),
            None => break,
        }
    }
    child.kill()?;
    child.wait()?;
    Err(format!("no result within {MEASUREMENT_MAX:?}").into())
}
