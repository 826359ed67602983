package config

import (
	"fmt"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/internal/text/units"
)

// Count parses a whole number from low to high.
func Count(s string, low, high int) (int, error) {
	n, err := strconv.Atoi(s)
	if err != nil || n < low || n > high {
		return 0, fmt.Errorf("%q is not a whole number from %d to %d", s, low, high)
	}
	return n, nil
}

// Size parses a number of bytes from low to high.
func Size(s string, low, high int64) (int64, error) {
	n, err := units.ParseSize(s)
	if err == nil && (n < low || n > high) {
		err = fmt.Errorf("%s is outside the range %s to %s", s, units.FormatSize(low), units.FormatSize(high))
	}
	return n, err
}

// Duration parses a duration of at least low.
func Duration(s string, low time.Duration) (time.Duration, error) {
	d, err := units.ParseDuration(s)
	if err == nil && d < low {
		err = fmt.Errorf("%s is below the minimum of %s", s, units.FormatDuration(low))
	}
	return d, err
}

// Bool parses true or false in the usual spellings.
func Bool(s string) (bool, error) {
	switch strings.ToLower(s) {
	case "true", "t", "1", "yes", "on":
		return true, nil
	case "false", "f", "0", "no", "off":
		return false, nil
	}
	return false, fmt.Errorf("%q is neither true nor false", s)
}

// Choice parses one of the lower-case words in choices, in any case.
func Choice(s string, choices ...string) (string, error) {
	if word := strings.ToLower(s); slices.Contains(choices, word) {
		return word, nil
	}
	return "", fmt.Errorf("%q is not one of %s", s, strings.Join(choices, ", "))
}

// Addr parses host:port or the empty string.
func Addr(s string) (string, error) {
	host, port, err := net.SplitHostPort(s)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	if s != "" && (err != nil || strings.ContainsAny(host, quotes+" /")) {
		return "", fmt.Errorf("%q is not an address; write it like 127.0.0.1:7400 or [::1]:7400", s)
	}
	return s, nil
}

// List splits a comma-separated list whose items may be quoted.
func List(s string) (items []string) {
	if strings.TrimSpace(s) == "" {
		return nil
	}
	for item := range strings.SplitSeq(s, ",") {
		items = append(items, textfile.Unquote(strings.TrimSpace(item)))
	}
	return items
}

// IsLoopback reports whether only this host can reach host:port.
func IsLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// Share parses a fraction from 0 to 1, or a percentage.
func Share(s string) (float64, error) {
	number, percent := strings.CutSuffix(s, "%")
	v, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	if percent {
		v /= 100
	}
	if err != nil || math.IsNaN(v) || v < 0 || v > 1 {
		return 0, fmt.Errorf("%q is not a share from 0 to 1; write it like 0.01 or 1%%", s)
	}
	return v, nil
}
