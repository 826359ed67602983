// Package bench runs the commands `teralog bench`, `demo` and `dev`, declares the results that
// they print, and checks histories of produced and consumed records.
package bench
