package client_test

import (
	"fmt"
	"net/http"
	"time"

	"github.com/hanode/hanode/netid/client"
)

// This example sends HTTP requests to the site where the service is active.
func Example() {
	shop, err := client.Follow("shop", "10.1.0.11:9744", "10.1.0.12:9744", "10.2.0.11:9744")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer shop.Close()

	web := &http.Client{Timeout: time.Minute, Transport: &http.Transport{DialContext: shop.DialContext}}
	resp, err := web.Get("http://shop.example.org:8080/")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer resp.Body.Close()
	fmt.Println(resp.Status)
}
