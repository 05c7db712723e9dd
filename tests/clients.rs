//! The packages for Python, Go and Node.js against real clusters. `clients/java` has its own tests.

mod languages;
mod patterns;
mod python;
