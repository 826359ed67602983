// Driver runs a populated cluster of a size, and writes the coverage counters of each phase
// to a folder of a directory.
package main

import (
	"log"
	"os"
	"path/filepath"
	"runtime/coverage"
	"strconv"

	"github.com/teralog/teralog/sim/internal/clustersim"
)

func main() {
	size, err := strconv.Atoi(os.Args[1])
	must(err)
	workload := clustersim.RunPopulated
	switch os.Getenv("WORKLOAD") {
	case "mirrored":
		workload = clustersim.RunMirrored
	case "unread":
		workload = clustersim.RunUnread
	}
	report := workload(size, func(phase string, run func()) {
		dir := filepath.Join(os.Args[2], phase)
		must(os.Mkdir(dir, 0o700))
		must(coverage.ClearCounters())
		run()
		must(coverage.WriteCountersDir(dir))
		must(coverage.WriteMetaDir(dir))
	})
	must(report.Err())
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
