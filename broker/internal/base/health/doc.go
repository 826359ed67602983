// Package health collects what keeps a broker from serving.
//
// Each feature has a probe that adds findings to a Report. `cluster health`, the
// console and the metric teralog_health_findings all come from these reports. A
// probe reads only state that is already in memory, so health still responds
// when a disk or a coordinator hangs.
package health
