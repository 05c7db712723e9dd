//! Runs deploy/compose.yaml on a real container engine. Each process has its own container and address.

mod cluster;
mod engine;
mod image;
