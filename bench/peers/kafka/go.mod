module github.com/teralog/teralog/bench/peers/kafka

go 1.27.0

require (
	github.com/teralog/teralog v0.0.0
	github.com/teralog/teralog/bench/peers v0.0.0
	github.com/twmb/franz-go v1.22.6
	github.com/twmb/franz-go/pkg/kmsg v1.15.3
	golang.org/x/sys v0.51.0
)

require (
	github.com/klauspost/compress v1.21.1 // indirect
	github.com/pierrec/lz4/v4 v4.2.1 // indirect
)

replace github.com/teralog/teralog/bench/peers => ../

replace github.com/teralog/teralog => ../../..
