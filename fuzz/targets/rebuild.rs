//! Treats arbitrary bytes as the choices of a producer: its records, their codec, and those that
//! leave a batch. Each rebuilt batch must have exactly the remaining records.

#![no_main]

libfuzzer_sys::fuzz_target!(|choices: &[u8]| producer_actor::check_rebuild(choices));
