package cli

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

func parseNode(s string) (wire.NodeID, error) {
	n, err := strconv.ParseUint(strings.TrimSpace(s), 10, 31)
	if err != nil {
		return 0, usageError("%q is not a node number; `teralog node ls` lists them", s)
	}
	return wire.NodeID(n), nil
}

// A nodeList is a flag that takes node numbers as 1,2,3 or [1, 2, 3].
type nodeList []wire.NodeID

func (l *nodeList) String() string { return strings.TrimPrefix(formatNodes(*l...), "-") }

func (l *nodeList) Set(s string) error {
	fields := strings.FieldsFunc(s, func(r rune) bool { return strings.ContainsRune(",[]", r) || unicode.IsSpace(r) })
	if len(fields) == 0 {
		return usageError("expected node numbers, such as 1,2,3")
	}
	for _, field := range fields {
		node, err := parseNode(field)
		if err != nil {
			return err
		}
		*l = append(*l, node)
	}
	return nil
}

// placementFlag defines --on, which is given once for each new partition.
func (f *flags) placementFlag() *[][]wire.NodeID {
	placement := new([][]wire.NodeID)
	f.Func("on", "the brokers of a new partition, such as 2,3,1, the preferred leader first; once for each", func(s string) error {
		var nodes nodeList
		err := nodes.Set(s)
		*placement = append(*placement, nodes)
		return err
	})
	return placement
}

// formatNodes writes 1,2,3, or - for none.
func formatNodes(nodes ...wire.NodeID) string {
	if len(nodes) == 0 || nodes[0] == wire.NoNode {
		return "-"
	}
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(nodes), "[]"), " ", ",")
}

// parseThrottle reads a rate such as 50MiB/s; none is 0.
func parseThrottle(s string) (int64, error) {
	size := strings.TrimSuffix(strings.ToLower(strings.TrimSpace(s)), "/s")
	if size == "none" || size == "off" || size == "unlimited" {
		return 0, nil
	}
	rate, err := units.ParseSize(size)
	if err != nil {
		return 0, usageError("%q is not a throttle; write bytes per second, such as 50MiB/s, or none", s)
	}
	return rate, nil
}

// figure writes a number that is negative when it is not known.
func figure[T ~int64](n T) string {
	if n < 0 {
		return "unknown"
	}
	return strconv.FormatInt(int64(n), 10)
}

// jsonFigure is figure for JSON, where unknown is null.
func jsonFigure[T ~int64 | float64](n T) *T {
	if n < 0 {
		return nil
	}
	return &n
}

// jsonArray makes an empty list print as [] rather than null.
func jsonArray[T any](list []T) []T { return append([]T{}, list...) }

// roughSize writes bytes with one decimal; negative means unknown.
func roughSize(n int64) string {
	if n < 0 {
		return figure(n)
	}
	if n < 1024 {
		return fmt.Sprintf("%dB", n)
	}
	size, units := float64(n)/1024, "KMGTPE"
	for size >= 1024 {
		size, units = size/1024, units[1:]
	}
	return fmt.Sprintf("%.1f%ciB", size, units[0])
}

// addFigures returns the sum, which is unknown if either term is.
func addFigures[T ~int64](a, b T) T {
	if a < 0 || b < 0 {
		return -1
	}
	return a + b
}

// tense picks the wording for a dry run or a real one.
func tense(dry bool, would, did string) string {
	if dry {
		return would
	}
	return did
}

// pollUntil calls done, at intervals that grow to a second, until it returns true
// or an error.
func pollUntil(ctx context.Context, done func() (bool, error)) error {
	for pause := 50 * time.Millisecond; ; pause = min(pause*3/2, time.Second) {
		if ok, err := done(); ok || err != nil {
			return err
		}
		if !task.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
}
