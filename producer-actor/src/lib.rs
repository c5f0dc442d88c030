//! A small Kafka producer that writes dead letters with acks=all, as an actor.
