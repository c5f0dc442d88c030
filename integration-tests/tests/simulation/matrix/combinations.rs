//! Keeps the table of the features that combine, in `docs/README.md`, equal to what the matrix runs
//! and what the builder refuses.

use std::future::ready;
use std::time::Duration;

use consumer_app::Consumer;
use consumer_app::processor::{BoxError, Delivery, Output, ProcessorError};
use tokio::runtime::Builder;
use tokio::task::LocalSet;

use super::axes::{
    AXES, Api, Controls, LastResort, Life, Metadata, Order, Scenario, Slots, Start, Subscription,
    Timing, WhenFull, rules,
};
use super::generator;
use super::scenario::{Rule, Value, Values, of};

const PAGE: &str = include_str!("../../../../docs/README.md");

const YES: &str = "yes";
const REFUSED: &str = "refused";
const ABSENT: &str = "–";

const COLUMNS: [(&str, &[Api]); 9] = [
    (
        "`poll`, `recv`, partition streams",
        &[Api::Poll, Api::Recv, Api::Streams, Api::StoringStreams],
    ),
    ("`run`", &[Api::Run]),
    ("`run_batches`", &[Api::Batches]),
    ("`run_sink`", &[Api::Sink]),
    (
        "`run_transform`",
        &[Api::Transform, Api::ExactlyOnce, Api::ExactlyOnceInOrder],
    ),
    ("`stream`", &[Api::Stream]),
    ("share `run`", &[Api::ShareRun]),
    ("share `run_sink`", &[Api::ShareSink]),
    ("share consumer", &[Api::SharePoll]),
];

/// The heading of each row, and the values that it stands for.
#[rustfmt::skip]
fn features() -> Vec<(&'static str, Vec<Values>)> {
    use Controls::{Breaker, BreakerAndRetryFor, Pause, RateLimit, RetryFor};
    use LastResort::{LetterSink, Skip, Stop};
    vec![
        ("retries, rate limits, dead letters", vec![of([RateLimit, RetryFor, Breaker, BreakerAndRetryFor, Pause]), of([LetterSink, Skip, Stop])]),
        ("`handler_timeout`", vec![of([Controls::HandlerTimeout])]),
        ("`adaptive_concurrency`", vec![of([Slots::Adaptive])]),
        ("`delay`", vec![of([Timing::Delayed])]),
        ("`wait_when_full`", vec![of([Metadata::Wait])]),
        ("`give_up_when_full`", vec![of([WhenFull::GiveUp])]),
        ("`Order::Partition`", vec![of([Order::Partition, Order::NonNullKey])]),
        ("patterns", vec![of([Subscription::Pattern])]),
        ("routes", vec![of([Subscription::RouteNames, Subscription::RoutePatterns, Subscription::RouteBoth])]),
        ("`until_end`, `redrive`", vec![of([Life::Job, Life::JobOfThree, Life::Redrive])]),
        ("`ready_when_caught_up`", vec![of([Life::Ready])]),
        ("`auto.offset.reset`", vec![of([Start::Resumed])]),
    ]
}

/// The axis and the index of each of the values.
fn each(values: &[Values]) -> impl Iterator<Item = (usize, usize)> {
    values.iter().flat_map(|values| {
        let all = 0..AXES[values.axis].values.len();
        all.filter(|value| values.contains(*value))
            .map(|value| (values.axis, value))
    })
}

/// Whether the rule refuses the value with this API. Another test of the matrix checks the builder
/// against each such rule.
fn refuses(rule: &Rule, api: Api, (axis, value): (usize, usize)) -> bool {
    let has =
        |axis, value| (rule.sides.iter()).any(|side| side.axis == axis && side.contains(value));
    rule.refusal.is_some() && has(of([api]).axis, api.index()) && has(axis, value)
}

/// The matrix has exactly-once as an API and not as an option, so this starts a processor with it.
fn exactly_once(api: Api) -> &'static str {
    fn handle<T>(_: T) -> std::future::Ready<Result<(), BoxError>> {
        ready(Ok(()))
    }
    if !api.is_processor() {
        return ABSENT;
    }
    // The builder checks its settings before the address, so no connection is attempted in either
    // case.
    let mut processor = Consumer::builder()
        .group_id("g")
        .processor(["in"])
        .local()
        .exactly_once();
    if api.is_share() {
        processor = processor.share_group();
    }
    let start = async {
        match api {
            Api::Run | Api::ShareRun => processor.run(handle).await,
            Api::Batches => processor.run_batches(1, handle).await,
            Api::Sink | Api::ShareSink => {
                processor.run_sink(1, Duration::from_secs(1), handle).await
            }
            Api::Stream => processor.stream().await.map(drop),
            _ => {
                (processor.run_transform(|_: Delivery| ready(Ok::<[Output; 0], BoxError>([]))))
                    .await
            }
        }
    };
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    match LocalSet::new().block_on(&runtime, start) {
        Err(ProcessorError::InvalidSetting(rule)) if rule.contains("exactly_once") => REFUSED,
        Err(error) if error.to_string().contains("bootstrap.servers") => YES,
        other => panic!("{api:?} with exactly_once() has {other:?}"),
    }
}

/// A row of the table. A cell stands for several APIs and values, which must all have the same
/// result.
fn row(heading: &str, results: impl Fn(Api) -> Vec<&'static str>) -> String {
    let cells = COLUMNS.map(|(column, apis)| {
        let mut results: Vec<_> = apis.iter().flat_map(|api| results(*api)).collect();
        results.dedup();
        assert_eq!(
            results.len(),
            1,
            "split the row {heading} or the column {column}"
        );
        results[0]
    });
    format!("| {heading} | {} |\n", cells.join(" | "))
}

#[test]
fn the_table_shows_what_the_matrix_runs_and_what_the_builder_refuses() {
    let (rules, scenarios) = (rules(), generator::pairs());
    let result = |api: Api, (axis, value): (usize, usize)| {
        let is_run = |scenario: &Scenario| scenario.api == api && scenario.row()[axis] == value;
        if scenarios.iter().any(is_run) {
            YES
        } else if rules.iter().any(|rule| refuses(rule, api, (axis, value))) {
            REFUSED
        } else {
            ABSENT
        }
    };
    let headings = COLUMNS.map(|(heading, _)| heading).join(" | ");
    let mut table = format!("| | {headings} |\n|---|{}\n", "---|".repeat(COLUMNS.len()));
    for (heading, values) in features() {
        table += &row(heading, |api| {
            each(&values).map(|value| result(api, value)).collect()
        });
    }
    table += &row("`exactly_once()`", |api| vec![exactly_once(api)]);
    assert!(
        PAGE.contains(&format!("\n\n{table}\n")),
        "docs/README.md must have this table:\n\n{table}"
    );
}

#[test]
fn the_table_has_every_api_and_every_refusal() {
    let apis: Vec<Api> = COLUMNS
        .iter()
        .flat_map(|(_, apis)| *apis)
        .copied()
        .collect();
    let mut indexes: Vec<_> = apis.iter().map(|api| api.index()).collect();
    indexes.sort_unstable();
    let all = 0..AXES[of([Api::Run]).axis].values.len();
    assert!(
        indexes.into_iter().eq(all),
        "each API belongs in one of the COLUMNS"
    );

    let shown: Vec<_> = features()
        .into_iter()
        .flat_map(|(_, values)| values)
        .collect();
    // The table has no place for two settings that exclude each other under every API.
    let has_api = |rule: &Rule| {
        rule.sides
            .iter()
            .any(|side| side.axis == of([Api::Run]).axis)
    };
    for rule in rules().into_iter().filter(has_api) {
        let is_shown = each(&shown).any(|value| apis.iter().any(|api| refuses(&rule, *api, value)));
        assert!(
            is_shown || rule.refusal.is_none(),
            "no row shows {:?}",
            rule.refusal
        );
    }
}
