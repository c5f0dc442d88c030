//! Formats the results table and checks the targets.

use consumer_app::Policy;
use integration_tests::lab::Target;

use super::lane::{Measured, Plan};
use super::mode::{Client, Mode, Version};
use super::setting::{PARTITIONS, SESSION_AGE, Setting};

/// The maximum request bytes, as a multiple of the Java client's in the same run.
const MAX_REQUEST_BYTES: f64 = 1.2;
/// The maximum when partitions are resumed during long polls. It is higher because our consumer
/// fetches them at once, whereas Java waits until the long poll ends.
const MAX_REQUEST_BYTES_PAUSING: f64 = 2.5;
const DEFAULT: Mode = Mode::Ours(Policy::ReadAhead);

/// A Markdown table, a row per mode.
pub(crate) fn table(setting: Setting, plan: &Plan, all: &[Measured]) -> String {
    let Plan { load, newcomers } = plan;
    let (slots, brokers) = (load.slots, load.brokers);
    let seconds = load.measure.as_secs();
    let mut text = format!(
        "Setting {setting:?}: {brokers} brokers of {slots} slots, {} readers and {newcomers} newcomers of {PARTITIONS} partitions, {seconds} s after {} s; \
         {} records of {} bytes each {:?}, {} per poll, {:?} to {:?} of work, {:?} max wait\n\n",
        load.readers,
        load.skip.as_secs(),
        load.records,
        load.record_bytes,
        load.period,
        load.max_poll_records,
        load.work.0,
        load.work.1,
        load.fetch_max_wait,
    );
    text += "| mode | evictions | per s | share of the most | by age | sessions | size (lowest) | full fetches given + refused | id not found \
             | partitions forgotten (paused or given away) | requests/s | request kB/s | response kB/s | records/s | of those written | touches |\n";
    text += "|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|\n";
    let most = f64::from(slots) * f64::from(brokers) / SESSION_AGE.as_secs_f64();
    for one in all {
        let per_second = |value: f64| value / one.seconds;
        let records = per_second(one.records as f64);
        let known =
            |number: Option<u64>| number.map_or("-".to_owned(), |number| number.to_string());
        let (touches, released) = (known(one.touches), known(one.released));
        text += &format!(
            "| {} | {} | {:.3} | {:.0} % | {} | {:.1} | {:.1} ({:.1}) | {} + {} | {} | {} ({released}) | {:.1} | {:.1} | {:.1} | {:.1} | {:.0} % | {touches} |\n",
            one.mode,
            one.evictions,
            per_second(one.evictions),
            100.0 * per_second(one.evictions) / most,
            one.logged.evicted_by_age,
            one.sessions,
            one.size,
            one.lowest_size,
            one.logged.created,
            one.logged.rejected,
            one.id_not_found,
            one.logged.forgotten,
            per_second(one.requests),
            per_second(one.request_bytes) / 1_000.0,
            per_second(one.response_bytes) / 1_000.0,
            records,
            100.0 * records / (load.written_per_second() * f64::from(load.readers)),
        );
    }
    text
}

/// Checks the default policy's targets, and the controls that show that the lab can detect lost
/// sessions. Each applies only if its modes ran.
pub(crate) fn targets(setting: Setting, all: &[Measured]) -> Vec<Target> {
    let of = |mode: Mode| all.iter().find(|one| one.mode == mode);
    let mut targets = Vec::new();
    let mut target = |description: String, is_met: bool| {
        targets.push(Target {
            description,
            is_met,
        })
    };
    let java =
        [Client::Classic, Client::Async].map(|client| of(Mode::Java(client, Version::V4_4_0)));
    if let Some(ours) = of(DEFAULT) {
        let by_age = ours.logged.evicted_by_age;
        let evictions = ours.evictions;
        let forgotten = ours.logged.forgotten;
        match setting {
            Setting::E => {
                target(format!("no eviction: {evictions}"), evictions == 0.0);
                let (lowest, full) = (ours.lowest_size, setting.load().full_session());
                target(
                    format!("every session has its full size throughout: lowest {lowest}"),
                    lowest == full,
                );
                target(
                    format!("no partition is forgotten: {forgotten}"),
                    forgotten == 0,
                );
            }
            Setting::C => target(format!("no eviction by age: {by_age}"), by_age == 0),
            Setting::D => {
                target(format!("no eviction by age: {by_age}"), by_age == 0);
                let touches = ours.touches.unwrap_or_default();
                target(format!("sessions are touched: {touches}"), touches > 0);
            }
            Setting::F | Setting::G => {
                target(format!("no eviction: {evictions}"), evictions == 0.0);
                let released = ours.released.unwrap_or_default();
                target(
                    format!(
                        "partitions are paused or given away, and none other is forgotten: {forgotten} of {released}"
                    ),
                    released > 0 && forgotten <= released,
                );
            }
        }
        let most = match setting {
            Setting::C | Setting::E | Setting::F => Some(MAX_REQUEST_BYTES),
            Setting::G => Some(MAX_REQUEST_BYTES_PAUSING),
            // Request bytes are not comparable here, because only our consumer has a memory limit.
            Setting::D => None,
        };
        if let Some(most) = most {
            for java in java.into_iter().flatten() {
                let share = ours.request_bytes / java.request_bytes;
                target(
                    format!("request bytes, of those of {}: {share:.2}", java.mode),
                    share <= most,
                );
            }
        }
    }
    // The controls are known to lose sessions. If they lose none, the absence of evictions proves
    // nothing.
    let controls: &[Mode] = match setting {
        Setting::E => &[
            Mode::Ours(Policy::OmitBuffered),
            Mode::Java(Client::Async, Version::V3_9_1),
        ],
        Setting::C | Setting::D => &[
            Mode::Java(Client::Async, Version::V4_4_0),
            Mode::Java(Client::Classic, Version::V4_4_0),
        ],
        Setting::F | Setting::G => &[],
    };
    for control in controls.iter().filter_map(|mode| of(*mode)) {
        target(
            format!("{} loses sessions: {}", control.mode, control.evictions),
            control.evictions > 0.0,
        );
    }
    // These settings have a slot for every consumer, so the control must remove extra partitions
    // from its sessions instead.
    if matches!(setting, Setting::F | Setting::G)
        && let Some(omit) = of(Mode::Ours(Policy::OmitBuffered))
    {
        let (forgotten, released) = (omit.logged.forgotten, omit.released.unwrap_or_default());
        target(
            format!(
                "{} forgets other partitions, too: {forgotten} of {released}",
                omit.mode
            ),
            forgotten > released,
        );
    }
    targets
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::broker::Logged;

    fn measured(mode: Mode) -> Measured {
        Measured {
            mode,
            seconds: 100.0,
            evictions: 0.0,
            id_not_found: 0.0,
            requests: 100.0,
            request_bytes: 1_000.0,
            response_bytes: 1_000.0,
            logged: Logged::default(),
            sessions: 16.0,
            size: 8.0,
            lowest_size: 8.0,
            records: 100,
            touches: Some(0),
            released: Some(0),
        }
    }

    fn missed(setting: Setting, all: &[Measured]) -> Vec<String> {
        let missed = targets(setting, all).into_iter();
        let missed = missed.filter(|target| !target.is_met);
        missed.map(|target| target.description).collect()
    }

    #[test]
    fn each_missed_target_is_reported() {
        let java = measured(Mode::Java(Client::Async, Version::V4_4_0));
        let good = measured(DEFAULT);
        assert_eq!(
            missed(Setting::E, &[good, java]),
            Vec::<String>::new(),
            "a good run misses no target"
        );
        let bad = Measured {
            evictions: 1.0,
            lowest_size: 7.5,
            request_bytes: 1_300.0,
            logged: Logged {
                evicted_by_age: 1,
                forgotten: 2,
                ..Logged::default()
            },
            ..good
        };
        let of_sessions = [
            "no eviction: 1",
            "every session has its full size throughout: lowest 7.5",
            "no partition is forgotten: 2",
            "request bytes, of those of Java async-4.4.0: 1.30",
        ];
        assert_eq!(missed(Setting::E, &[bad, java]), of_sessions);
        assert_eq!(missed(Setting::C, &[bad]), ["no eviction by age: 1"]);
        let of_groups = [
            "no eviction: 1",
            "partitions are paused or given away, and none other is forgotten: 2 of 1",
        ];
        let bad_member = Measured {
            released: Some(1),
            ..bad
        };
        assert_eq!(missed(Setting::F, &[bad_member]), of_groups);
        let of_touches = ["no eviction by age: 1", "sessions are touched: 0"];
        assert_eq!(missed(Setting::D, &[bad]), of_touches);
    }

    #[test]
    fn a_control_that_loses_nothing_fails_the_lab() {
        let omit = measured(Mode::Ours(Policy::OmitBuffered));
        let java = measured(Mode::Java(Client::Classic, Version::V4_4_0));
        assert_eq!(
            missed(Setting::E, &[omit, java]),
            ["ours omit loses sessions: 0"]
        );
        assert_eq!(
            missed(Setting::G, &[omit]),
            ["ours omit forgets other partitions, too: 0 of 0"]
        );
        assert_eq!(
            missed(Setting::C, &[omit, java]),
            ["Java classic-4.4.0 loses sessions: 0"]
        );
    }
}
