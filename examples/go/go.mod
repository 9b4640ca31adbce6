module example.com/orders

go 1.19

require (
	github.com/lib/pq v1.10.7
	tenure.example/sdk/go v0.0.0
)

replace tenure.example/sdk/go => ../../sdk/go
