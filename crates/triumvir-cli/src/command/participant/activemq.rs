//! `triumvir participant activemq`.

super::not_built::not_built!("ActiveMQ", "activemq");
