//! ActiveMQ as a participant.
