module example.com/orders

go 1.27.0

require github.com/teralog/teralog v0.0.0

require (
	github.com/klauspost/compress v1.21.1 // indirect
	github.com/valyala/bytebufferpool v1.0.0 // indirect
	golang.org/x/sys v0.51.0 // indirect
)

replace github.com/teralog/teralog => ../../..
