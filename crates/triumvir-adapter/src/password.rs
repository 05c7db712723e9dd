//! A command that prints the password of a database, such as a token of a cloud service.

use std::fmt;
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::future::Shared;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use parking_lot::{Mutex, MutexGuard};
use tokio::io::AsyncReadExt as _;
use tokio::process::{Child, Command};
use tokio::time::timeout;

/// The shortest time between two runs, also while logins fail. A run can cost a second of CPU time.
const PAUSE: Duration = Duration::from_secs(2);
/// A password of this age is renewed in the background, so that no login waits for the command.
const RENEW_AFTER: Duration = Duration::from_secs(60);
/// A password of this age is not used any more.
const AGE_MAX: Duration = Duration::from_secs(120);
const BYTES_MAX: usize = 64 << 10;

/// The password, or why there is none.
type Printed = Result<String, String>;

/// A shell command that prints a password. Its clones share that password. Neither the command nor its output appears in
/// any text.
#[derive(Clone)]
pub struct PasswordCommand {
    line: Arc<str>,
    timeout: Duration,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// The result of the last run.
    last: Option<(Printed, Instant)>,
    /// The last password, unless a server has refused it. It outlasts a renewal that fails.
    good: Option<(String, Instant)>,
    running: Option<Shared<oneshot::Receiver<Printed>>>,
}

impl State {
    /// A run has ended.
    fn note(&mut self, printed: Printed) {
        let now = Instant::now();
        if let Ok(password) = &printed {
            self.good = Some((password.clone(), now));
        }
        (self.last, self.running) = (Some((printed, now)), None);
    }
}

/// Why a login has failed.
#[derive(Debug)]
pub struct LoginError {
    /// For people.
    pub why: String,
    /// Whether the server has refused the login, so that another password may help.
    pub is_refused: bool,
}

impl fmt::Debug for PasswordCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PasswordCommand").finish_non_exhaustive()
    }
}

impl PasswordCommand {
    /// The command `line`, for `/bin/sh`. It is killed after `timeout`.
    #[must_use]
    pub fn new(line: &str, timeout: Duration) -> Self {
        Self {
            line: line.into(),
            timeout,
            state: Arc::default(),
        }
    }

    /// Makes an `attempt` with the password. If the server refuses it and the command has another one, tries that, too.
    ///
    /// # Errors
    ///
    /// The command or the login has failed.
    pub async fn log_in<T, A: Future<Output = Result<T, LoginError>>>(
        &self,
        attempt: impl Fn(String) -> A,
    ) -> Result<T, String> {
        let password = self.password().await?;
        let why = match attempt(password.clone()).await {
            Err(error) if error.is_refused => error.why,
            other => return other.map_err(|error| error.why),
        };
        self.refuse(&password);
        match self.password().await? {
            same if same == password => Err(why),
            other => attempt(other).await.map_err(|error| error.why),
        }
    }

    /// The password for a new connection.
    ///
    /// # Errors
    ///
    /// The command has failed.
    pub async fn password(&self) -> Result<String, String> {
        let running = {
            let mut state = self.state();
            let recent = state.last.clone().filter(|(_, at)| at.elapsed() < PAUSE);
            match (state.good.clone(), recent) {
                (Some((password, at)), recent) if at.elapsed() < AGE_MAX => {
                    if at.elapsed() >= RENEW_AFTER && recent.is_none() {
                        drop(self.start(&mut state));
                    }
                    return Ok(password);
                }
                (_, Some((printed, _))) => return printed,
                _ => self.start(&mut state)?,
            }
        };
        running.await.map_err(|_| failed("has no result"))?
    }

    fn refuse(&self, password: &str) {
        self.state().good.take_if(|(good, _)| good == password);
    }

    /// Runs the command, unless it runs already. It has a thread of its own, because it can outlast the term of a copy.
    fn start(&self, state: &mut State) -> Result<Shared<oneshot::Receiver<Printed>>, String> {
        if let Some(running) = &state.running {
            return Ok(running.clone());
        }
        let (command, (sender, running)) = (self.clone(), oneshot::channel());
        let run = move || {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            let runtime = runtime.enable_all().build().map_err(cannot_run);
            let printed = runtime.and_then(|runtime| runtime.block_on(command.run()));
            command.state().note(printed.clone());
            // Nobody waits for a renewal.
            let _ = sender.send(printed);
        };
        let thread = std::thread::Builder::new().name("triumvir-password".to_owned());
        thread.spawn(run).map_err(cannot_run)?;
        Ok(state.running.insert(running.shared()).clone())
    }

    async fn run(&self) -> Printed {
        let mut child = Command::new("/bin/sh")
            .args(["-c", &self.line])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            // It may have secrets.
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()
            .map_err(cannot_run)?;
        let late = || Err(failed(&format!("takes more than {:?}", self.timeout)));
        let printed = timeout(self.timeout, read(&mut child)).await;
        // It has an id until somebody has waited for its end.
        if let Some(group) = child.id() {
            let _ = killpg(Pid::from_raw(group.cast_signed()), Signal::SIGKILL);
            let _ = timeout(self.timeout, child.wait()).await;
        }
        printed.unwrap_or_else(|_| late())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

async fn read(child: &mut Child) -> Printed {
    let mut bytes = Vec::new();
    if let Some(output) = child.stdout.take() {
        let mut limited = output.take(BYTES_MAX as u64);
        limited.read_to_end(&mut bytes).await.map_err(cannot_run)?;
    }
    if bytes.len() == BYTES_MAX {
        return Err(failed("prints too much"));
    }
    let status = child.wait().await.map_err(cannot_run)?;
    if !status.success() {
        let what = format!("has failed ({status}). Run it by hand to see why");
        return Err(failed(&what));
    }
    match triumvir_wire::text::decode(&bytes)
        .as_deref()
        .map(password_in)
    {
        Ok(line) if !line.is_empty() && !line.contains(['\n', '\0']) => Ok(line.to_owned()),
        _ => Err(failed("must print exactly one line of text")),
    }
}

/// The password in the text of a file or a command: without the end of the line.
#[must_use]
pub fn password_in(text: &str) -> &str {
    text.trim_end_matches('\n')
}

fn failed(what: &str) -> String {
    format!("the password command {what}")
}

fn cannot_run(error: std::io::Error) -> String {
    failed(&format!("cannot be run: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn an_error_has_neither_the_command_nor_its_output() {
        for (line, time, words) in [
            ("echo secret; echo secret >&2; exit 3", LONG, "status: 3"),
            ("true secret", LONG, "one line"),
            ("echo secret; echo secret", LONG, "one line"),
            ("yes secret", LONG, "too much"),
            ("echo secret; sleep 60", PAUSE / 10, "more than"),
        ] {
            let why = PasswordCommand::new(line, time).password().await;
            let why = why.unwrap_err();
            assert!(why.contains(words) && !why.contains("secret"), "{why}");
        }
    }

    #[tokio::test]
    async fn a_password_outlasts_a_renewal_that_fails() {
        let command = PasswordCommand::new("false", LONG);
        command.state().note(Ok("token".to_owned()));
        command.state().note(Err("the service is down".to_owned()));
        assert_eq!(command.password().await.as_deref(), Ok("token"));
        command.refuse("token");
        assert!(command.password().await.is_err());
    }

    #[tokio::test]
    async fn a_password_is_reused_until_it_is_refused() {
        let command = PasswordCommand::new(r"printf '%s\r\n' $$", LONG);
        let first = command.password().await.unwrap();
        assert!(first.parse::<u32>().is_ok(), "{first:?}");
        command.state().last.as_mut().unwrap().1 -= PAUSE;
        let log_in = |is_refused| {
            let first = &first;
            command.log_in(move |password| async move {
                let why = String::new();
                (password != *first)
                    .then_some(())
                    .ok_or(LoginError { why, is_refused })
            })
        };
        assert!(log_in(false).await.is_err());
        assert!(log_in(true).await.is_ok());
    }
}
