//! GetMetricData: metrics, and what is computed of them.

use crate::context::Reader;
use crate::math::{self, Budget, Expression, Line, Scope, Value as Computed};
use crate::metric::{Metric, unit};
use crate::period::{Window, check};
use crate::prelude::*;
use crate::search::Search;
use crate::statistic::Statistic;
use breakwater_metrics::{MetricName, Stats, Unit};
use breakwater_resources::Blob;
use std::cell::Cell;
use std::collections::HashMap;
use std::ops::Range;

const QUERIES_MAX: usize = 500;
const ID_CHARS_MAX: usize = 255;
const POINTS_MAX: usize = 100_800;
/// Of one search.
const FOUND_MAX: usize = 500;
/// Each looks at all names.
const SEARCHES_MAX: usize = 100;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct MetricStat {
    pub metric: Metric,
    pub period: i64,
    pub stat: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
}

/// Also of alarms.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Query {
    pub id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metric_stat: Option<MetricStat>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expression: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub return_data: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub period: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub account_id: Option<String>,
}

impl Query {
    pub fn is_returned(&self) -> bool {
        self.return_data.unwrap_or(true)
    }

    pub fn period_s(&self) -> i64 {
        self.metric_stat.as_ref().map(|stat| stat.period).or(self.period).unwrap_or(60)
    }
}

/// A query that was understood.
enum Asked {
    Stat { metric: MetricName, statistic: Statistic, unit: Option<Unit> },
    Math(Expression),
}

/// Some queries that can name each other.
pub struct Queries {
    all: Vec<(Query, Asked)>,
    start_s: i64,
    end_s: i64,
}

/// One series of the answer.
pub struct Found {
    /// Of its query.
    pub id: String,
    pub line: Line,
    pub messages: Messages,
}

/// Codes and values.
type Messages = Vec<(&'static str, String)>;

/// Of queries for one metric, by their ids.
type Lines<'q> = HashMap<&'q str, (Line, Messages)>;

fn refused(message: String) -> AwsError {
    AwsError::validation(message)
}

fn is_id(id: &str) -> bool {
    id.len() <= ID_CHARS_MAX
        && id.starts_with(|c: char| c.is_ascii_lowercase())
        && id.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

impl Queries {
    pub fn read(
        call_account: &breakwater_types::AccountId,
        queries: Vec<Query>,
        start_s: i64,
        end_s: i64,
    ) -> Result<Self, AwsError> {
        if queries.len() > QUERIES_MAX {
            return Err(refused(format!(
                "The collection MetricDataQueries must not have a size greater than {QUERIES_MAX}."
            )));
        }
        let mut ids = std::collections::BTreeSet::new();
        for query in &queries {
            if !is_id(&query.id) {
                return Err(refused(format!(
                    "The id '{}' must begin with a lower-case letter and have only letters, digits and underscores.",
                    query.id
                )));
            }
            if !ids.insert(query.id.clone()) {
                return Err(refused(format!(
                    "The values for parameter id in MetricDataQueries are not unique: {}",
                    query.id
                )));
            }
        }
        let understood = |query: Query| {
            let asked = match (&query.metric_stat, &query.expression) {
                (Some(stat), None) => {
                    check(stat.period)?;
                    let statistic = Statistic::read(&stat.stat);
                    Asked::Stat {
                        metric: stat.metric.named(call_account),
                        statistic: statistic.ok_or_else(|| {
                            refused(format!("The value {} for parameter Stat is not supported.", stat.stat))
                        })?,
                        unit: unit(stat.unit.as_ref())?,
                    }
                }
                (None, Some(text)) => {
                    query.period.map(check).transpose()?;
                    let wrong = |why: &str| refused(format!("Error in expression '{}': {why}", query.id));
                    let expression = math::parse(text).ok_or_else(|| wrong("Invalid syntax"))?;
                    if let Some(id) = expression.ids().into_iter().find(|id| !ids.contains(*id)) {
                        return Err(wrong(&format!("the metric or expression '{id}' doesn't exist")));
                    }
                    Asked::Math(expression)
                }
                _ => {
                    return Err(refused(format!(
                        "The query '{}' must have either MetricStat or Expression.",
                        query.id
                    )));
                }
            };
            Ok((query, asked))
        };
        let all = queries.into_iter().map(understood).collect::<Result<_, AwsError>>()?;
        Ok(Queries { all, start_s, end_s })
    }

    /// The series of all queries that are returned, in their order. Blocks.
    pub fn run(&self, reader: &Reader, budget: &Budget) -> Result<Vec<Found>, AwsError> {
        let (mut lines, mut messages) = (self.read_metrics(reader, budget)?, HashMap::new());
        let period_s = self.all.iter().map(|(query, _)| query.period_s()).min().unwrap_or(60).max(1);
        let window = Window::new(self.start_s, self.end_s, period_s, reader.now_s);
        let source = StoredMetrics { queries: self, reader, window, searches: Cell::default() };
        let mut scope = Scope::new(&source, budget);
        for (query, asked) in &self.all {
            match asked {
                Asked::Stat { .. } => {
                    let (line, of_line) = lines.remove(query.id.as_str()).unwrap_or_default();
                    scope.add_metric(&query.id, line);
                    messages.insert(&query.id, of_line);
                }
                Asked::Math(expression) => scope.add_expression(&query.id, expression),
            }
        }
        let returned = || self.all.iter().map(|(query, _)| query).filter(|query| query.is_returned());
        let wrong = |query: &Query, reason: &str| refused(format!("Error in expression '{}': {reason}", query.id));
        for query in returned() {
            scope.compute(&query.id).map_err(|reason| wrong(query, &reason))?;
        }
        let mut all = Vec::new();
        for query in returned() {
            let (lines, label) = match scope.take(&query.id) {
                Some(Computed::Series(line)) => (vec![line], Some(self.label(query))),
                Some(Computed::List(lines)) => (lines, query.label.clone()),
                _ => return Err(wrong(query, "the result must be a time series")),
            };
            for mut line in lines {
                if let Some(label) = &label {
                    budget
                        .reserve(Line::size_of(label, 0) - Line::size_of("", 0))
                        .map_err(|reason| wrong(query, &reason))?;
                    line.label.clone_from(label);
                }
                let messages = messages.remove(&query.id).unwrap_or_default();
                all.push(Found { id: query.id.clone(), line, messages });
            }
        }
        Ok(all)
    }

    /// Reads each metric once for each period, however many queries name it.
    fn read_metrics(&self, reader: &Reader, budget: &Budget) -> Result<Lines<'_>, AwsError> {
        let mut by_period: BTreeMap<i64, BTreeMap<&MetricName, Vec<_>>> = BTreeMap::new();
        for (query, asked) in &self.all {
            if let Asked::Stat { metric, statistic, unit } = asked {
                let of_period = by_period.entry(query.period_s()).or_default();
                of_period.entry(metric).or_default().push((query.id.as_str(), *statistic, *unit));
            }
        }
        let mut lines = Lines::new();
        for (period_s, queries) in by_period {
            let metrics: Vec<MetricName> = queries.keys().copied().cloned().collect();
            let window = Window::new(self.start_s, self.end_s, period_s, reader.now_s);
            window.for_each(reader, &metrics, budget, &mut |metric, periods| {
                for (id, statistic, unit) in &queries[metric] {
                    let mut messages = vec![];
                    if unit.is_none() && periods.len() > 1 {
                        let units: Vec<&str> = periods.keys().map(|unit| unit.name()).collect();
                        messages.push(("MultipleUnits", format!("Multiple units returned: '[{}]'", units.join(", "))));
                    }
                    let of_unit = match unit {
                        Some(unit) => periods.get(unit),
                        None => periods.values().next(),
                    };
                    lines.insert(*id, (line(metric.name.clone(), period_s, of_unit, *statistic, budget)?, messages));
                }
                Ok(())
            })?;
        }
        Ok(lines)
    }

    /// Of a query that returns one series. Metrics of the same name also have their statistic and period, where these differ.
    fn label(&self, query: &Query) -> String {
        let (None, Some(stat)) = (&query.label, &query.metric_stat) else {
            return query.label.as_ref().unwrap_or(&query.id).clone();
        };
        let mut label = stat.metric.metric_name.clone();
        let stats = self.all.iter().filter_map(|(query, _)| query.metric_stat.as_ref());
        let same: Vec<&MetricStat> = stats.filter(|other| other.metric.metric_name == label).collect();
        if same.iter().any(|other| other.stat != stat.stat) {
            label = format!("{label} {}", stat.stat);
        }
        if same.iter().any(|other| other.period != stat.period) {
            label = format!("{label} {}", stat.period);
        }
        label
    }
}

fn line(
    label: String,
    period_s: i64,
    periods: Option<&BTreeMap<i64, Stats>>,
    statistic: Statistic,
    budget: &Budget,
) -> Result<Line, String> {
    budget.reserve(Line::size_of(&label, periods.map_or(0, BTreeMap::len)))?;
    let points = periods.into_iter().flatten().filter_map(|(at, stats)| Some((*at, statistic.of(stats)?)));
    Ok(Line { label, period_s, points: points.collect() })
}

struct StoredMetrics<'q> {
    queries: &'q Queries,
    reader: &'q Reader,
    /// With the shortest period of the queries.
    window: Window,
    searches: Cell<usize>,
}

impl math::Source for StoredMetrics<'_> {
    fn search(
        &self,
        expression: &str,
        statistic: &str,
        period_s: Option<i64>,
        budget: &Budget,
    ) -> Result<Vec<Line>, String> {
        self.searches.set(self.searches.get() + 1);
        if self.searches.get() > SEARCHES_MAX {
            return Err(format!("a request has at most {SEARCHES_MAX} searches"));
        }
        let search = Search::parse(expression)?;
        let statistic = Statistic::read(statistic).ok_or_else(|| format!("{statistic} is no statistic"))?;
        let period_s = period_s.unwrap_or(300);
        check(period_s).map_err(|e| e.message.into_owned())?;
        let window = Window::new(self.queries.start_s, self.queries.end_s, period_s, self.reader.now_s);
        // Past the budget every name is accepted, which ends the scan at its limit.
        let accepts = |metric: &MetricName| budget.spend(search.steps(metric)).is_err() || search.accepts(metric);
        let found =
            self.reader.list(search.namespace.as_deref(), None, FOUND_MAX, &accepts).map_err(|e| e.to_string())?;
        budget.spend(0)?;
        let is_one_name = found.names.windows(2).all(|pair| pair[0].name == pair[1].name);
        let mut lines = Vec::new();
        let read = window.for_each(self.reader, &found.names, budget, &mut |metric, periods| {
            let mut words: Vec<&str> = metric.dimensions.iter().map(|(_, value)| value.as_str()).collect();
            if !is_one_name || words.is_empty() {
                words.push(&metric.name);
            }
            lines.push(line(words.join(" "), period_s, periods.values().next(), statistic, budget)?);
            Ok(())
        });
        read.map_err(|e| e.to_string())?;
        lines.retain(|line| !line.points.is_empty());
        lines.sort_by(|a, b| a.label.cmp(&b.label));
        Ok(lines)
    }

    fn times(&self) -> (Range<i64>, i64) {
        (self.window.start_s..self.window.end_s, self.window.period_s)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    metric_data_queries: Vec<Query>,
    start_time: f64,
    end_time: f64,
    next_token: Option<String>,
    scan_by: Option<String>,
    max_datapoints: Option<usize>,
}

/// How many points earlier pages had, in a token.
fn passed(token: Option<&String>) -> Result<usize, AwsError> {
    let Some(token) = token else { return Ok(0) };
    let read = |token: &String| String::from_utf8(Blob::read(token)?.0).ok()?.parse().ok();
    read(token).ok_or_else(|| invalid("Invalid nextToken"))
}

pub struct GetMetricData;

impl Operation for GetMetricData {
    about!(GetMetricData, Request, Access::Read, "*");
    const PLANE: Plane = Plane::Control;

    fn resources(_ctx: &Context, _call: &Call, _request: &Request) -> Vec<Arn> {
        vec![Arn::any()]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let (start_s, end_s) = (request.start_time.floor() as i64, request.end_time.floor() as i64);
        if start_s >= end_s {
            return Err(refused("The parameter EndTime must be greater than StartTime".to_owned()));
        }
        let queries = Queries::read(&call.scope.account, request.metric_data_queries, start_s, end_s)?;
        let (passed, most) =
            (passed(request.next_token.as_ref())?, request.max_datapoints.unwrap_or(POINTS_MAX).clamp(1, POINTS_MAX));
        let is_ascending = request.scan_by.as_deref() == Some("TimestampAscending");
        ctx.compute(call, move |reader| {
            let (mut skip, mut room, mut next) = (passed, most, None);
            let mut results = Vec::new();
            for found in queries.run(reader, &Budget::for_request())? {
                let count = found.line.points.len();
                if skip > 0 && skip >= count {
                    skip -= count;
                    continue;
                }
                let mut points: Vec<(i64, f64)> = found.line.points.into_iter().collect();
                if !is_ascending {
                    points.reverse();
                }
                let shown = &points[skip..(skip + room).min(count)];
                let is_whole = skip + shown.len() == count;
                room -= shown.len();
                skip = 0;
                let mut result = json!({
                    "Id": found.id,
                    "Label": found.line.label,
                    "Timestamps": shown.iter().map(|(at, _)| at).collect::<Vec<_>>(),
                    "Values": shown.iter().map(|(_, value)| value).collect::<Vec<_>>(),
                    "StatusCode": if is_whole { "Complete" } else { "PartialData" },
                });
                if !found.messages.is_empty() {
                    let messages = found.messages.iter().map(|(code, value)| json!({"Code": code, "Value": value}));
                    result["Messages"] = messages.collect();
                }
                results.push(result);
                if !is_whole {
                    next = Some(Blob::text((passed + most).to_string().as_bytes()));
                    break;
                }
            }
            Ok(json!({"MetricDataResults": results, "NextToken": next, "Messages": []}))
        })
        .await
    }
}
