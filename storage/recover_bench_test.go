package storage

import (
	"fmt"
	"testing"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// BenchmarkOpenSegments opens a log after a crash. The time for a segment should not depend on their number.
func BenchmarkOpenSegments(b *testing.B) {
	for _, segments := range []int{2000, 20_000} {
		b.Run(fmt.Sprint(segments), func(b *testing.B) {
			must := func(err error) {
				if err != nil {
					b.Fatal(err)
				}
			}
			m, id, o := vfs.NewMemFS(1), wire.PartitionID{Topic: 5000}, Options{SegmentBytes: 4096}
			d, err := OpenDir(m, "/data", testDir("boot"))
			must(err)
			l, err := d.Create("orders", id, o, dirNow)
			must(err)
			for n := range segments {
				mustAppend(b, l, dirNow.Wall, maker{id: id, mark: n, value: 2100}.batch(b))
			}
			for b.Loop() {
				b.StopTimer()
				d, err := OpenDir(m.Clone(), "/data", testDir("boot"))
				must(err)
				b.StartTimer()
				_, err = d.Open("orders", id, o, dirNow)
				must(err)
			}
			b.ReportMetric(float64(b.Elapsed())/float64(b.N*segments), "ns/segment")
		})
	}
}
