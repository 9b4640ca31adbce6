// Package tenurev1 holds the generated messages and gRPC stubs of Tenure's API.
//
// Pass a *tenure.Client to a constructor such as NewTokenServiceClient to get failover, retries and
// authentication. Unlike the types of package tenure, messages print their secrets.
package tenurev1
