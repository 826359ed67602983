package recordcsv

import (
	"testing"

	"github.com/teralog/teralog/internal/schema/recordfilter"
)

func BenchmarkRowOfPaths(b *testing.B) {
	w, err := NewWriter(recordfilter.Stored, "key,time,value.customer,value.total,value.items.sku")
	if err != nil {
		b.Fatal(err)
	}
	var record recordfilter.Record
	record.Key, record.Time = []byte("o-123456"), 1799440000123
	record.Value = []byte(`{"order":"o-123456","items":[{"sku":"s-354","n":2}],"note":"leave it at the door, please","total":456.30,"customer":"c-1042"}`)
	var r recordfilter.Reader
	var row []byte
	for b.Loop() {
		r.Reset(&record)
		if row, err = w.AppendRow(row[:0], &r); err != nil {
			b.Fatal(err)
		}
	}
}
