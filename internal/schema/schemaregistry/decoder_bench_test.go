package schemaregistry

import "testing"

// BenchmarkDecode decodes a short key or value whose schema is in the cache.
func BenchmarkDecode(b *testing.B) {
	r := newRig(b)
	key := []byte(r.Add("orders-key", version{Text: `"string"`}) + avroString("o-17"))
	value := []byte(r.Add("orders-value", version{Text: `{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},{"name":"state","type":"string"}]}`}) + "\x02" + avroString("paid"))
	f := func(name string, of Subject, stored []byte) {
		b.Run(name, func(b *testing.B) {
			d := r.registry.Decoder(b.Context(), Budget{})
			for b.Loop() {
				if result := d.Decode(of, stored); result.JSON == nil {
					b.Fatal(result.Err)
				}
			}
		})
	}
	f("key", Subject{Topic: "orders", Key: true}, key)
	f("value", Subject{Topic: "orders"}, value)
}
