import { PageHeader } from '../../kit/Layout';

export function Workflows() {
  return <PageHeader title="Workflows" />;
}
