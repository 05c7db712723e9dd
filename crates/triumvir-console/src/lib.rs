//! The command `triumvir console`: serves pages on the operator's own machine, which show what waits, what fails, and what
//! to do.
//!
//! | module | task |
//! |---|---|
//! | [`command`] | the command line |
//! | `browser` | opens the desktop's browser |
//! | `source` | asks the cluster, with the operator's certificate |
//! | `prepared_work` | asks participants what they have prepared |
//! | `look` | what the cluster has answered: members, and what waits |
//! | `cards` | says in sentences what is wrong, and what to do |
//! | `pages` | the pages; their HTML is in `templates` |
//! | `actions` | the pages before an action, and the actions |
//! | `server` | serves all this, to nobody else |

pub mod command;

mod actions;
mod browser;
mod cards;
mod look;
mod pages;
mod prepared_work;
mod server;
mod source;
mod words;

pub use server::Console;
