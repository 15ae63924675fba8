//! The command line of `cltraft`.
//!
//! [`commands`] and the types in its variants describe all commands and options once. From them, clap
//! parses the arguments and writes the help, the completions and the manual pages. The doc comment of
//! a variant or a field that clap reads is its line in the help. [`args`] adds the environment.

/// Lets a plan stand in the command line. clap parses `$options`, whose method `plan` checks what clap
/// cannot, and leaves only the combinations that make sense.
macro_rules! parsed_from {
    ($plan:ty, $options:ty) => {
        impl clap::Args for $plan {
            fn augment_args(command: clap::Command) -> clap::Command {
                <$options>::augment_args(command)
            }

            fn augment_args_for_update(command: clap::Command) -> clap::Command {
                <$options>::augment_args_for_update(command)
            }
        }

        impl clap::FromArgMatches for $plan {
            fn from_arg_matches(matches: &clap::ArgMatches) -> Result<Self, clap::Error> {
                let plan = <$options>::from_arg_matches(matches)?.plan();
                plan.map_err(|why| clap::Error::raw(clap::error::ErrorKind::ValueValidation, why))
            }

            fn update_from_arg_matches(
                &mut self,
                it: &clap::ArgMatches,
            ) -> Result<(), clap::Error> {
                Self::from_arg_matches(it).map(|plan| *self = plan)
            }
        }
    };
}

pub mod args;
pub mod backups;
pub mod commands;
pub(crate) mod completion;
pub mod demo;
pub(crate) mod import;
pub mod locks;
pub mod login;
pub(crate) mod man;
mod mistakes;
pub mod plans;
pub mod servers;
mod source_url;
pub mod spec;
mod texts;
mod times;
pub mod tls;
pub(crate) mod undo;
pub mod units;
mod url;
pub(crate) mod users;
mod values;
