// Package recordcsv writes records as CSV for spreadsheets, and reads the files that they save.
//
// A cell that a spreadsheet would take for a formula is written with an apostrophe before it, which reading removes again.
package recordcsv
