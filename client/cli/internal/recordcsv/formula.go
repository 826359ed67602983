package recordcsv

import (
	"regexp"
	"strings"
	"unicode/utf8"
)

var negativeNumber = regexp.MustCompile(`^-\d+(\.\d+)?([eE][-+]?\d+)?$`)

// needsGuard reports whether a cell looks like a formula, or like one that has been guarded.
func needsGuard(cell string) bool {
	first, _ := utf8.DecodeRuneInString(strings.TrimLeft(cell, "' \n"))
	switch first {
	case '-':
		return !negativeNumber.MatchString(cell)
	case '=', '+', '@', '\t', '\r', '＝', '＋', '－', '＠':
		return true
	}
	return false
}

func guard(cell string) string {
	if needsGuard(cell) {
		return "'" + cell
	}
	return cell
}

func unguard(cell string) string {
	if rest, ok := strings.CutPrefix(cell, "'"); ok && needsGuard(rest) {
		return rest
	}
	return cell
}
