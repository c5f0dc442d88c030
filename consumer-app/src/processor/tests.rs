//! The pure parts, against simple models. Each failure names its seed.

mod metadata;
mod scheduler;
mod tracker;
