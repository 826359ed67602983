// Package textfile reads text as editors and shells save it. It is the only place that
// decodes bytes into text.
//
// A byte order mark selects UTF-8, UTF-16 or UTF-32. Input without one passes unchanged.
package textfile
