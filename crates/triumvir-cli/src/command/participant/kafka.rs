//! `triumvir participant kafka`.

super::not_built::not_built!("Kafka", "kafka");
