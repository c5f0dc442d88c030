//! The adaptive limit of real schedulers against simulated dependencies. `SEEDS` repeats each test with other call times.

mod comparison;
mod scenarios;
mod setups;
