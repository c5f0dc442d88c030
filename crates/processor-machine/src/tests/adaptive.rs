//! The adaptive limit of real schedulers against simulated dependencies. `SEEDS` repeats each test with other call times.

mod comparison;
mod published;
mod scenarios;
mod setups;
mod world;
