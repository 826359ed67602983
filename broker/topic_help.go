package broker

import (
	"fmt"
	"io"

	"github.com/teralog/teralog/coord"
)

// PrintTopicSettings writes the help for every topic setting. The binary appends
// it to that of the topic commands, which do not link the broker's table.
func PrintTopicSettings(w io.Writer) {
	fmt.Fprintln(w, "\nSettings (Kafka's names, such as retention.ms, also work; -1 means no limit):")
	for _, s := range coord.TopicSettings() {
		fmt.Fprintf(w, "  %s (default %s; %s)\n      %s\n", s.Key, s.Default, s.Bounds, s.Doc)
	}
}
