"use client";

export function Compiled() {
  return <p>{`file=${process.env.NEXT_PUBLIC_FILE} manifest=${process.env.NEXT_PUBLIC_MANIFEST}`}</p>;
}
