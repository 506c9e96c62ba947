import { connection } from "next/server";
import { Suspense } from "react";
import { Compiled } from "./compiled";

async function Setting() {
  await connection();
  return <p>{`setting=${process.env.GREETING}`}</p>;
}

export default function Page() {
  return (
    <main>
      <Compiled />
      <Suspense>
        <Setting />
      </Suspense>
    </main>
  );
}
