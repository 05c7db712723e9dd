//! Kafka as a participant.
