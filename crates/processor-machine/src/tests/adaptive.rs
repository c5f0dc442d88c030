//! The adaptive limit of real schedulers against simulated dependencies: queues, quotas, caches and
//! calls that hang, also with several members. `SEEDS` repeats each test with other call times.
//!
//! In each case of the comparison, the limit must reach 70 % of the best fixed limit's rate, with
//! under 20 % of the calls rejected. The limit's rules were developed against these same
//! simulations, so passing them does not show how the limit behaves with other dependencies.
//!
//! ```sh
//! cargo test -p processor-machine adaptive:: -- --include-ignored
//! ```

mod comparison;
mod scenarios;
mod setups;
