package wire

// Software is the version of the first release.
//
// Deprecated: use HelloResponse.Software for a broker, or debug.ReadBuildInfo.
const Software = "0.1.0"
