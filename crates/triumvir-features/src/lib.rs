//! Lets the demo and the tests share one build of the dependencies. There is no code here.
//!
//! Cargo compiles a crate again, with all that depend on it, if a build needs other features of it. The manifest of this
//! crate asks for the features that only tests and optional adapters need, so `cargo run` has them already. Nothing depends
//! on this crate, and `cargo install` does not see it. `cargo xtask tidy` names the features that are missing.
