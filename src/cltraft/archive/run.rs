//! `cltraft archive`: keeps an archiver going through errors, new passwords and a recovered cluster.

use super::follow::{Archiver, ERROR_PAUSE, Interruption};
use super::keeper::Keeper;
use super::readiness::Readiness;
use super::target;
use crate::command_line::backups::{ArchiveCommand, ArchivePlan};
use crate::commands::{CliError, nothing_done};
use crate::demo_client::probe;
use crate::signals::Signals;
use crate::{Exit, complain, until};
use raftkv_client::{Client, ClientConfig};
use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

/// Makes clients with the password and the certificates that their files have at that moment.
pub(super) struct ClientSource<'a> {
    read_config: &'a dyn Fn() -> Result<ClientConfig, String>,
    /// A file may be missing for a moment while it is replaced, and a pipe can be read only once.
    last_config: RefCell<ClientConfig>,
    signals: &'a Arc<Signals>,
}

impl ClientSource<'_> {
    pub fn config(&self) -> ClientConfig {
        if let Ok(config) = (self.read_config)() {
            self.last_config.replace(config);
        }
        self.last_config.borrow().clone()
    }

    pub fn client(&self) -> Client {
        until(self.signals, Client::new(self.config()))
    }
}

pub(crate) fn run(
    command: &ArchiveCommand,
    config: ClientConfig,
    read_config: &dyn Fn() -> Result<ClientConfig, String>,
    signals: &Arc<Signals>,
) -> Result<Exit, CliError> {
    let clients = ClientSource { read_config, last_config: RefCell::new(config), signals };
    let ArchiveCommand::Follow(plan) = command else {
        clients.client().end_archive()?;
        complain("the cluster expects no archive, until an archiver runs again");
        return Ok(Exit::Done);
    };
    let readiness = Arc::new(Readiness::default());
    if let Some(address) = plan.listen {
        probe::answer_for(address, readiness.clone())
            .map_err(|error| nothing_done(format!("cannot listen on {address}: {error}")))?;
    }
    let target = target::create(&plan.target).map_err(nothing_done)?;
    let keeper = Arc::new(Keeper::new(target, plan.bytes_max));
    let mut archiver = Archiver::open(plan, keeper, &clients).map_err(nothing_done)?;
    let mut told = None;
    loop {
        let step = archiver.step();
        let pause = match step {
            Err(Interruption::Final(why)) => return Err(refusal(plan, &why)),
            _ if signals.wait(Duration::ZERO).is_break() => break,
            Ok(pause) => {
                if told.take().is_some() {
                    complain("archiving goes on");
                }
                readiness.note_lag(archiver.lag());
                if let Some(why) = &archiver.fault {
                    readiness.note_error(why);
                }
                pause
            }
            Err(Interruption::Passing(why)) => {
                if told.as_ref() != Some(&why) {
                    complain(&format!("{why}; it is tried again"));
                }
                readiness.note_error(&why);
                told = Some(why);
                ERROR_PAUSE
            }
        };
        if signals.wait(pause).is_break() {
            break;
        }
    }
    archiver.store().map_err(|why| {
        CliError::Input(format!("{}; the last entries are not archived", String::from(why)))
    })?;
    Ok(Exit::Done)
}

fn refusal(plan: &ArchivePlan, why: &str) -> CliError {
    let place = plan.target.display();
    nothing_done(format!("{place} {why}: archive to a new directory or prefix"))
}
