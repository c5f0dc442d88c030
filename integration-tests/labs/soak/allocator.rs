//! Counts a member's live allocations, which reveal a leak earlier than resident memory does.
//!
//! All labs share the program's allocator. The counters would add to the CPU time that the others
//! measure, so they run only after [`start_counting`].

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicBool, Ordering};

use stats_alloc::INSTRUMENTED_SYSTEM;

static IS_COUNTING: AtomicBool = AtomicBool::new(false);

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

struct Allocator;

/// Starts the counters of [`INSTRUMENTED_SYSTEM`].
pub(crate) fn start_counting() {
    IS_COUNTING.store(true, Ordering::Relaxed);
}

macro_rules! forward {
    ($method:ident($($name:ident: $type:ty),*) $(-> $result:ty)?) => {
        unsafe fn $method(&self, $($name: $type),*) $(-> $result)? {
            if IS_COUNTING.load(Ordering::Relaxed) {
                unsafe { INSTRUMENTED_SYSTEM.$method($($name),*) }
            } else {
                unsafe { System.$method($($name),*) }
            }
        }
    };
}

// SAFETY: Both branches pass their arguments to `System` unchanged, so either may free the other's
// memory.
#[expect(unsafe_code, reason = "an allocator cannot be written without it")]
unsafe impl GlobalAlloc for Allocator {
    forward!(alloc(layout: Layout) -> *mut u8);
    forward!(alloc_zeroed(layout: Layout) -> *mut u8);
    forward!(realloc(pointer: *mut u8, layout: Layout, size: usize) -> *mut u8);
    forward!(dealloc(pointer: *mut u8, layout: Layout));
}
