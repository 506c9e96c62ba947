#!/bin/sh
printf 'Content-Type: text/plain; charset=utf-8\r\n\r\n'
echo "The other service says: $(wget -q -O - http://greetings/)"
