// A route of Next.js. It runs during the build, in the bundle for the server.

import { main } from "../../use.js";

export const dynamic = "force-static";

export async function GET() {
  return new Response(await main());
}
