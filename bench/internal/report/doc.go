// Package report renders benchmark results as self-contained HTML pages with
// SVG charts.
package report
