//! The progress check, which finds lost wake-ups and deadlocks. It *drains* a state of the model:
//! it keeps polling, delivering messages and firing timers, and injects no further faults. Every
//! record must then reach the application within a bounded number of steps, and no memory or ticket
//! may remain in use after all partitions are revoked.

use crate::broker::PARTITIONS;
use crate::events::{Allowances, Event};
use crate::world::World;

/// The progress check reports a stall if the records are not all delivered within this many rounds.
/// A round runs each pending event and a poll once. A correct system needs far fewer rounds.
const ROUNDS: usize = 400;
/// How many times the progress check may skip ahead in simulated time, to the end of a long poll or
/// to the next timer, before it reports that the records are never delivered.
const WAITS: usize = 60;

impl World {
    /// Checks that the system can make progress from this state: on a copy that runs without
    /// further faults, every record must reach the application and nothing may leak.
    pub(crate) fn check_progress(&self) -> Result<(), String> {
        let mut world = self.clone();
        world.left = Allowances::ALL;
        world.trace = self.trace.clone();
        world.drain()
    }

    fn drain(&mut self) -> Result<(), String> {
        self.log(|| "--- the drain begins".into());
        self.deliver_all("records are not delivered")?;
        let paused: Vec<usize> = (0..PARTITIONS)
            .filter(|&p| self.table.entries[p].is_some_and(|entry| entry.paused))
            .collect();
        if !paused.is_empty() {
            for p in paused {
                self.step(Event::Resume(p));
            }
            self.deliver_all("records are not delivered after a resume")?;
        }
        self.end()
    }

    fn deliver_all(&mut self, what: &str) -> Result<(), String> {
        let mut waits = 0;
        for _ in 0..ROUNDS {
            if self.round()? {
                continue;
            }
            if self.all_is_delivered() {
                return Ok(());
            }
            if !self.let_time_pass(&mut waits)? {
                break;
            }
        }
        Err(format!("progress: {what}{}", self.describe()))
    }

    fn go(&mut self, event: Event) -> Result<(), String> {
        self.step(event);
        self.check()
    }

    /// Runs one round of the progress check: each pending internal event and due timer runs once,
    /// and the application polls. Returns false if nothing happened except a poll that returned no
    /// records.
    fn round(&mut self) -> Result<bool, String> {
        let mut events = Vec::new();
        self.steps(&mut events);
        self.timers(&mut events);
        if !self.reader.kept.is_empty() {
            events.push(Event::DropRecords);
        }
        if self.refresh_wanted {
            events.push(Event::Snapshot);
        }
        if self.reader.poll.is_none() {
            events.push(Event::Poll);
        }
        let before = self.next_offset();
        let mut happened = false;
        for event in events {
            // An event that ran earlier in this loop may have made this event impossible, so it is
            // checked again.
            if event == Event::Poll || self.is_still_enabled(event) {
                self.go(event)?;
                happened |= event != Event::Poll;
            }
        }
        Ok(happened || self.next_offset() != before || !self.to_buffer.is_empty())
    }

    fn is_still_enabled(&self, event: Event) -> bool {
        let mut events = Vec::new();
        self.steps(&mut events);
        self.timers(&mut events);
        match event {
            Event::DropRecords => !self.reader.kept.is_empty(),
            Event::Snapshot => self.refresh_wanted,
            _ => events.contains(&event),
        }
    }

    fn next_offset(&self) -> [Option<i64>; PARTITIONS] {
        self.table.entries.map(|entry| entry?.next_offset)
    }

    /// Lets simulated time pass when nothing else can happen. It ends the long polls that the
    /// brokers hold or, if there are none, advances the clock to the next timer. Every eighth call
    /// advances the clock in any case, so that repeated long polls cannot keep timers from firing.
    /// Returns false if there is nothing to wait for, or after `WAITS` calls.
    fn let_time_pass(&mut self, waits: &mut usize) -> Result<bool, String> {
        *waits += 1;
        if *waits > WAITS {
            return Ok(false);
        }
        let polling: Vec<usize> = (0..4)
            .filter(|&index| self.pending(index).is_some())
            .collect();
        if !polling.is_empty() && !waits.is_multiple_of(8) {
            for index in polling {
                self.go(Event::Expire(index))?;
            }
            return Ok(true);
        }
        if self.next_deadline().is_some() {
            self.go(Event::Time)?;
            return Ok(true);
        }
        Ok(!polling.is_empty())
    }

    /// Revokes all partitions, as closing the consumer does, and checks that no memory and no
    /// ticket remains in use (I4).
    fn end(&mut self) -> Result<(), String> {
        for p in 0..PARTITIONS {
            if self.table.entries[p].is_some() {
                self.go(Event::Revoke(p))?;
            }
        }
        for _ in 0..ROUNDS {
            let happened = self.round()?;
            if !happened && self.tickets.is_empty() {
                break;
            }
            for index in 0..4 {
                if self.pending(index).is_some() {
                    self.go(Event::Expire(index))?;
                }
            }
        }
        // The model cancels any waiting poll. It then runs one step of the buffer that only reports
        // freed memory, so that the leak check below sees the current memory use.
        self.go(Event::Cancel)?;
        self.buffer(|_, _, _| ());
        let used = self.buffer.get().memory_used();
        if used != 0 || !self.tickets.is_empty() || !self.held.is_empty() {
            return Err(format!(
                "I4: at the end {used} bytes are in use, tickets {:?}, replies {:?}{}",
                self.tickets,
                self.held,
                self.describe()
            ));
        }
        Ok(())
    }
}
