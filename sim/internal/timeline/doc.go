// Package timeline collects the measurements of a long run, and draws them as one
// HTML page with the run's phases marked.
package timeline
