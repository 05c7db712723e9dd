//! The Helm chart, with the servers of Kubernetes.

mod chart;
mod pods;
