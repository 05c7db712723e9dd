//! The command `triumvir console`: serves pages on the operator's own machine, which show what waits, what fails, and what
//! to do. The replicas serve the same pages behind a login.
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
//! | `site` | answers the requests of one person |
//! | `server` | serves that on the operator's machine, to nobody else |
//! | `hosted` | serves that in a replica, to those who have logged in |

pub mod command;

mod actions;
mod browser;
mod cards;
mod hosted;
mod look;
mod pages;
mod prepared_work;
mod server;
mod site;
mod source;
mod words;

#[doc(hidden)]
pub use hosted::hosted;
pub use server::Console;
