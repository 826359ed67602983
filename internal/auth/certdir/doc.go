// Package certdir is the certificate authority of `teralog cluster init` and `teralog cert`.
// Its state is a directory:
//
//	ca.crt               the trusted CAs; the last one signs
//	ca-keys/<id>.key     their private keys, which no broker or client gets
//	node<n>/             a broker's tls.crt and tls.key, and a copy of ca.crt
//	clients/<user>/      the same for a client
//
// Files are replaced atomically. Keys are written once. An operation
// that was interrupted can be repeated.
package certdir
