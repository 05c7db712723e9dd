//! The commands `triumvir demo` and `triumvir bench`. Both start a cluster of real processes, run
//! transactions on it, and measure how long commits stop when a process is killed.

pub mod bench;
pub mod demo;
mod stall;

/// Says so if figures come from a program that is several times slower than an installed one.
fn note_debug_build(output: &triumvir_terminal::output::Output) {
    if cfg!(debug_assertions) {
        output.note(
            "These figures come from a debug build, which is not optimised for speed. \
             For real ones, use `cargo run --release` or an installed program.",
        );
    }
}
